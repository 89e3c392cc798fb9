package api

import "time"

// Fate is what becomes of a VM when hosts are lost, its own among them.
type Fate struct {
	VM       string        `json:"vm"` // key
	From     string        `json:"from"`
	To       string        `json:"to,omitzero"`        // where it would run; empty: nowhere
	Survives bool          `json:"survives"`           // it starts there by itself
	Reason   string        `json:"reason"`             // why there; or why it stays down, and what would help
	Order    int           `json:"order,omitzero"`     // in which those that survive are started, from 1
	After    time.Duration `json:"after_ns,omitzero"`  // from the loss until it is estimated to run
	Notice   time.Duration `json:"notice_ns,omitzero"` // of that, until the loss is known

	Loss *time.Duration `json:"loss_ns,omitzero"` // span of the writes that a start from its standby could lose

	// of the estimate, the wait until the storage releases the failed host's locks on the disks
	LockWait time.Duration `json:"lock_wait_ns,omitzero"`
	// the storage keeps those locks for an unknown time, which the estimate omits
	LockWaitUnknown bool `json:"lock_wait_unknown,omitzero"`
}

// Text is the fate in a few words, for a table.
func (f *Fate) Text() string {
	if f.Survives && f.Loss != nil {
		return "yes, on " + f.To + ", losing up to " + TimeSpan(*f.Loss) + " of writes"
	}
	if f.Survives {
		return "yes, on " + f.To
	}
	return "no: " + f.Reason
}
