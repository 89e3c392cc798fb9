// Package migration moves running VMs between nodes. The leader (cluster/control) chooses the target, and the two agents
// copy the guest through a node call. See docs/guide/migration.md.
package migration
