// Package trash keeps deleted VMs and volumes for a time. The leader (cluster/control/trash) expires them, and a node
// (agent/trash) purges them early from a full pool. See docs/guide/trash.md.
package trash
