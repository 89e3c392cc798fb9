// Package dns makes the nodes authoritative name servers for the tenants' zones.
//
// Apply keeps the records of a zone consistent, and raises its serial whenever an input changes (fsm/dnsserial.go).
// fsm.DNSContentOf derives the whole zone from the state, including the records of VMs and the delegations of subzones. Each node
// with dns_listen compiles and signs that content itself (package zone), and answers from the result (package server). Signatures
// never enter the log. See docs/guide/dns.md and docs/adr/0039-every-node-is-a-name-server.md.
package dns
