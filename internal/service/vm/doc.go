// Package vm has the API's rules and notes about VMs, and below it their consoles, guest agents and metrics. Placement
// (cluster/control) and running a guest (agent) belong to the kernel. It also sets up what a tenant's first VM needs.
// See docs/guide/vms.md and docs/guide/tenants.md.
package vm
