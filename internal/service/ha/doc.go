// Package ha tells in plans why a VM could not fail over, and when a change of its HA mode takes effect. It also reports what a
// failover did with each VM. Failover itself is part of the kernel: see docs/failover.md.
//
// Package daemon reports on each host's watchdog, and corrects a registration that trusts it too far. The setup of HA on all hosts
// is an update with the scope ha; see the service update.
package ha
