// Package compliance checks VMs and the cluster against rules. Apply refuses violations, cluster/compliance computes
// findings and reports, and the leader (cluster/control/compliance) applies remedies. See docs/guide/compliance.md.
package compliance
