// Package vmimport imports VMs and disks from a client's files into volumes. See docs/adr/0035-imports-stream-into-volumes.md.
//
// The client opens a WebSocket, lists its files, and serves byte ranges of them (lib/vmsource/remote). The node that
// it is connected to reads the source (lib/vmsource), admits and plans the result (plan.go), commits import.begin
// (fsm/vmimport.go), and sends the decoded extents to the target node (transfer.go, daemon/). That node's agent writes the volumes
// and commits import.finish (agent/vmimport.go).
//
// export.go writes the manifest that such an import reads, for clients other than the CLI.
package vmimport
