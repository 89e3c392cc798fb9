// Package power shuts the cluster down before a power cut, and tests the watchdog of a node.
//
// A shutdown is one row with a timetable (fsm/clusterpower.go). Each agent stops its own guests by it (agent/clustershutdown.go),
// the leader then releases the hosts, and each host powers itself off (package daemon). A registration with a new boot ID ends the
// shutdown, and the agents start their VMs in order (agent/startorder.go, lib/startorder).
//
// A watchdog test is a task that another node runs. The other checks of "debvisor selftest" are ordinary requests of the CLI, with
// the guest of lib/testguest.
package power
