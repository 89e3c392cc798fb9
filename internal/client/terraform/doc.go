// Package terraform is the provider for Terraform and OpenTofu. One resource and one data source serve every kind that a
// file can declare, with the attributes of spec.ValueFields. Only secrets, image uploads and parts of VMs have their own code.
//
// The state holds the user's spelling of an object. A refresh (read.go) changes only the values that differ in the cluster.
// A plan (plan.go) compares with spec.Diff, and shows the cluster's dry run as warnings (preview.go). An apply (apply.go)
// sends the same operations. find.go decides which object a state means, and whether it was deleted.
//
// docs/adr/0044-terraform-provider.md has the reasons.
package terraform
