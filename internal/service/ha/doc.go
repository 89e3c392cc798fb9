// Package ha tells in plans why a VM could not fail over, and when a change of its HA mode takes effect. It also reports what a
// failover did with each VM. Failover itself is part of the kernel: see docs/failover.md.
package ha
