// Package link reports the primary and the fallback link of each node, and checks the setting fallback_network.
//
// Package daemon finds the node's address in that network, and records it (fsm/link.go). lib/linkwatch probes both
// links to every peer, and cluster/links.go routes connections by the result. The results travel in host reports, and
// never enter the log. See docs/guide/fallback-link.md.
package link
