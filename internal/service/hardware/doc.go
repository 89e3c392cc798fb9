// Package hardware reports failing disks, degraded arrays, lost multipath paths and lost bond ports.
//
// Each node checks its host in a loop of package daemon, with package probe. The result travels in the node's host report
// and is never stored. This package adds the VMs that depend on each component, and derives the conditions.
package hardware
