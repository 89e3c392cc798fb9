// Package san reports what blocks a pool on a shared LVM volume group, and explains its plans.
//
// The metadata lock and the holds on volumes are rows (fsm/san.go, fsm/sanhold.go), which agent/internal/sanpool takes and releases.
// lib/volumegroup is its contract with a host; lib/sharedlvm implements that with LVM, and lib/simgroup for the simulator.
// See docs/guide/san.md.
package san
