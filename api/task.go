package api

import (
	"encoding/json"
	"time"
)

// The states of a task. The last three are ends; nothing follows them.
const (
	TaskPending   = "pending" // waits for a node
	TaskRunning   = "running" // written to a node at an epoch
	TaskDone      = "done"
	TaskFailed    = "failed"
	TaskCancelled = "cancelled"
)

// Verbs that a task may carry. TaskVerbs says what each is about.
const (
	TaskRestart = "vm.restart" // stop and start the guest; args: ShutdownOptions
	TaskStop    = "vm.stop"    // force the guest off now; the VM's power is set to off in the same entry
	TaskApply   = "apply"      // the rest of a large apply
	TaskMigrate = "vm.migrate" // move the VM to another node; args: MigrateArgs
	TaskDrain   = "node.drain" // migrate every VM away; args: DrainArgs. The node takes no new VMs from the same entry on
	TaskBalance = "balance"    // carry out proposed moves; args: BalanceArgs

	TaskSnapshot       = "vm.snapshot"        // args: SnapshotArgs
	TaskSnapshotRevert = "vm.snapshot.revert" // args: SnapshotRevertArgs
	TaskSnapshotDelete = "vm.snapshot.delete" // args: SnapshotDeleteArgs
	TaskFetch          = "image.fetch"        // fetch an image from its URL; args: {"node": "NAME"}, or none
	TaskTemplate       = "vm.template"        // make an image of a disk; args: TemplateArgs

	TaskShutdown = "vm.shutdown" // shut the guest down, and only then set the VM's power to off; args: ShutdownOptions

	TaskAdopt = "vm.adopt" // make a domain that others made a VM, where it is; args: AdoptArgs

	TaskDrill = "vm.drill" // rehearse the loss of the VM's host; args: DrillArgs. The log ends it, once the VM runs elsewhere

	TaskFence = "vm.fence" // have storage shut out the host that a VM was lost with; args: FenceArgs. The leader asks for it

	TaskRenew = "node.renew" // give a node another certificate at once; args: RenewArgs

	TaskMoveVolume = "volume.move" // copy it to another pool, under its guest if one runs; args: VolumeMove
)

// Limits of tasks.
const (
	TaskAttemptsMax     = 10             // unless the verb has its own limit
	TaskDeadlineMax     = 24 * time.Hour // likewise
	TaskDefaultDeadline = 10 * time.Minute
	TaskArgsMax         = 128 << 10
	TaskResultMax       = 16 << 10 // bytes
	TasksActiveMax      = 10000    // that have not ended
)

// Task is a one-time background operation. It always ends: the leader fails it when its deadline passes.
type Task struct {
	Meta
	Verb      string          `json:"verb"`
	Kind      string          `json:"kind,omitzero"`   // of the object that it is about
	Object    string          `json:"object,omitzero"` // its key
	Args      json.RawMessage `json:"args,omitzero" private:"command"`
	By        string          `json:"by,omitzero" private:"personal"`
	Deadline  time.Time       `json:"deadline"` // from cluster version 5, it is extended while the task advances
	State     string          `json:"state"`
	Node      string          `json:"node,omitzero"`  // node that runs it; empty for a running task: the leader
	Epoch     uint64          `json:"epoch,omitzero"` // of that node, or the Raft term of the leader
	Attempt   int             `json:"attempt,omitzero"`
	NotBefore time.Time       `json:"not_before,omitzero"` // backoff after a failed attempt
	Percent   int             `json:"percent,omitzero"`    // 0 to 100
	Step      string          `json:"step,omitzero"`       // description of the current step
	Cancel    bool            `json:"cancel,omitzero"`     // cancellation was requested
	Error     *Error          `json:"error,omitzero" private:"personal"`
	Decision  *Decision       `json:"decision,omitzero"` // target of a vm.migrate, chosen by the leader for each attempt
	Drill     *Drill          `json:"drill,omitzero"`    // progress of a vm.drill
	Board     *BoardAnswer    `json:"board,omitzero"`    // BMC result of a node.power
	Reserves  *Usage          `json:"reserves,omitzero"` // quota that a snapshot.revert has reserved
	StartedAt time.Time       `json:"started_at,omitzero"`
	EndedAt   time.Time       `json:"ended_at,omitzero"`

	Result json.RawMessage `json:"result,omitzero" since:"2" private:"secret"` // what the task produced; its form depends on the verb
	Trace  string          `json:"trace,omitzero" since:"2"`                   // W3C traceparent of the request that created it
}

// Ended reports whether the task reached an end state.
func (t *Task) Ended() bool {
	return t.State == TaskDone || t.State == TaskFailed || t.State == TaskCancelled
}

// Validate implements Object.
func (t *Task) Validate() error {
	var p problems
	if _, known := LookupTaskVerb(t.Verb); !known {
		p.add("verb", "is %q", t.Verb).Allow("%s", joinWords(taskVerbNames()))
	}
	checkOneOf(&p, "state", t.State, TaskPending, TaskRunning, TaskDone, TaskFailed, TaskCancelled)
	if len(t.Args) > TaskArgsMax {
		p.add("args", "has %d bytes", len(t.Args)).Allow("at most %d", TaskArgsMax)
	}
	if t.Percent < 0 || t.Percent > 100 {
		p.add("percent", "is %d", t.Percent).Allow("0 to 100")
	}
	checkText(&p, "step", t.Step, TextLengthMax)
	return p.err()
}

// EncodeResult is the JSON of a task's result. It fails if that is longer than TaskResultMax.
func EncodeResult(result any) (json.RawMessage, error) {
	raw, err := json.Marshal(result)
	if len(raw) > TaskResultMax {
		return nil, Invalid("result", "has %d bytes", len(raw)).Allow("at most %d", TaskResultMax)
	}
	return raw, err
}
