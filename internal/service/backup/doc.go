// Package backup backs up and restores VMs. The leader (cluster/control/backup) submits the tasks that policies make due,
// and applies retention; nodes (agent/backup) read the disks into a store (plugins/backupstore). See docs/guide/backups.md.
//
// The leader also probes the stores (package probe). fsm.Protection derives every verdict from the results; [Protection] gives it
// the permissions of owners and the reachability of nodes.
package backup
