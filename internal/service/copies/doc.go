// Package copies shows where a VM's data is, and recovers a VM from its newest usable copy.
//
// Package inventory lists the copies, and stores nothing. choose.go picks one for each lost disk, and recover.go turns that
// choice into a promotion or a restore, with their checks and fencing. The backup service's daemon opens a source first.
// plannotes.go compares the inventory before and after any plan, and names the last or newest copies that it destroys.
// incidents.go makes the same choice for all VMs of a failed node or pool, from the state alone.
package copies
