package api

import "time"

// DrillArgs are the arguments of a task of verb TaskDrill: what would become of the VM
// if its host were lost, as it was foretold.
type DrillArgs struct {
	To     string        `json:"to,omitzero"`
	After  time.Duration `json:"after_ns,omitzero"`  // from the loss until it runs
	Notice time.Duration `json:"notice_ns,omitzero"` // of that, until the loss is known

	// of the estimate, the wait for the failed host's locks, which a drill does not have
	LockWait        time.Duration `json:"lock_wait_ns,omitzero" since:"6"`
	LockWaitUnknown bool          `json:"lock_wait_unknown,omitzero" since:"6"` // the estimate omits that wait
}

// Drill is a failover drill: the VM was force-stopped and placed on another node, as if its host had failed.
type Drill struct {
	Task  string        `json:"task"`
	From  string        `json:"from"`
	Since time.Time     `json:"since"` // when the VM was stopped
	To    string        `json:"to,omitzero"`
	Took  time.Duration `json:"took_ns,omitzero"` // time until it was running again; 0: it is not running yet
}
