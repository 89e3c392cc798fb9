// Package hardware reports failing disks, degraded arrays, lost multipath paths, lost bond ports and an unhealthy Ceph.
//
// Each node checks its host in a loop of package daemon, with package probe. The result travels in the node's host report
// and is never stored. This package adds the VMs that depend on each component, and derives the conditions.
//
// Package ceph reads the health of Ceph in the same way. On demand, it also asks whether the daemons of its host may stop.
// Updates, watchdog tests and plans get that verdict by a node call, so it is never stored either.
//
// Package probe also finds out which storage is encrypted or locked. That result is stored in the node's row, because plans and
// compliance reports need it while the node is down. Package inventory combines it for a VM.
//
// A node lists its disks on demand, and sets pools up on blank ones or wipes them in a task, with package lib/hostdisk. The plan
// and the task run the same checks on the node.
package hardware
