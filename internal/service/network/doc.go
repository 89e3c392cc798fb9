// Package network checks the paths of networks that span the cluster, and warns of plans that disconnect VMs.
//
// Apply assigns VNIs (fsm/overlay.go). Each agent derives its tunnels from the tables (agent/overlay.go), and plugins/bridge
// creates them. Package daemon probes the other nodes; the results travel in host reports and never enter the log.
// See docs/guide/networks.md.
package network
