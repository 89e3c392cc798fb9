package api

import (
	"slices"
	"time"
)

// What follows when a guest has ended too often.
const (
	ThenStop = "stop" // it stays off until somebody starts it
	ThenMove = "move" // another node tries, and it stays off when none is left
)

// Bounds of a restart policy.
const (
	RestartsMax          = 100
	RestartWithinMin     = time.Minute
	RestartWithinMax     = 24 * time.Hour
	RestartDelayMax      = time.Hour
	RestartWithinDefault = 10 * time.Minute
)

// Restart is the policy for restarting a VM that crashes or fails to start. A guest that shuts itself down always stays off.
type Restart struct {
	Attempts int           `json:"attempts,omitzero"`  // consecutive restart attempts; 0: unlimited, -1: none
	Within   time.Duration `json:"within_ns,omitzero"` // reset the restart counter after this much uptime; 0 means 10 minutes
	Delay    time.Duration `json:"delay_ns,omitzero"`  // minimum delay before each restart; 0: none at first, then a backoff of up to a minute
	Then     string        `json:"then,omitzero"`      // action after the last attempt: stop (default), or move to another node
}

func (r *Restart) check(p *problems, field string) {
	if r == nil {
		return
	}
	if r.Attempts < -1 || r.Attempts > RestartsMax {
		p.add(field+".attempts", "is %d", r.Attempts).Allow("1 to %d, 0 for no end, or -1 for none", RestartsMax)
	}
	if r.Within != 0 && (r.Within < RestartWithinMin || r.Within > RestartWithinMax) {
		p.add(field+".within_ns", "is %v", r.Within).Allow("%v to %v", RestartWithinMin, RestartWithinMax)
	}
	if r.Delay < 0 || r.Delay > RestartDelayMax {
		p.add(field+".delay_ns", "is %v", r.Delay).Allow("0 to %v", RestartDelayMax)
	}
	checkOneOf(p, field+".then", r.Then, "", ThenStop, ThenMove)
}

// Exhausted reports whether a guest that ended so often in a row is given up.
func (r *Restart) Exhausted(ends int) bool {
	switch {
	case r == nil || r.Attempts == 0:
		return false
	case r.Attempts < 0:
		return ends > 0
	}
	return ends > r.Attempts
}

// Row is how long a guest must run for its earlier ends to be forgotten.
func (r *Restart) Row() time.Duration {
	if r == nil || r.Within == 0 {
		return RestartWithinDefault
	}
	return r.Within
}

// GivenUp records that a VM has exhausted its restart policy. Editing or starting the VM clears it.
type GivenUp struct {
	Revision uint64   `json:"revision"` // revision of the VM that failed
	Nodes    []string `json:"nodes"`    // nodes on which it failed
}

// On reports whether that node gave up the VM as it is.
func (g *GivenUp) On(vm *VM, node string) bool {
	return g != nil && g.Revision == vm.Modified && slices.Contains(g.Nodes, node)
}
