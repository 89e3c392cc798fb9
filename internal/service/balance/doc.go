// Package balance reports the state of automatic balancing.
//
// On the leader, package daemon collects the load of all nodes and VMs, and package planner chooses at most one
// migration from it. fsm/balance.go submits that migration, and records it in the instance. The leader's last result
// travels in its host report. See docs/guide/balancing.md.
package balance
