package api

import (
	"slices"
	"time"
)

// KindFailover is the kind of Failover.
const KindFailover = "failover"

var failoverKind = describe[Failover](Kind{Name: KindFailover, Plural: "failovers", TenantScope: true, Access: AccessPublic, Since: 2})

// The modes of a failover.
const (
	FailoverGraceful  = "graceful"
	FailoverForced    = "forced"
	FailoverAutomatic = "automatic"
	FailoverTest      = "test"
)

// The phases of a failover, in their order. The owner works through the first three, and the target through the others.
const (
	PhaseSync    = "sync"    // send a point while the guests run
	PhaseStop    = "stop"    // one step of the plan at a time
	PhaseFlush   = "flush"   // send the last changes, and release the plan
	PhasePrepare = "prepare" // bring the standby volumes to the point
	PhaseClone   = "clone"   // of a test
	PhaseStart   = "start"   // one step of the plan at a time
	PhaseHook    = "hook"
	PhaseClean   = "clean" // of a test
)

// Limits of failovers.
const (
	FailoversKept      = 100 // of each plan
	FailoverNotesMax   = 64
	FailoverScreensMax = 16 // of the last test of a plan
	FailoverScreenMax  = 48 << 10
)

// LabelFailoverTest marks the temporary VMs and networks of a test failover. Its value is the ID of the VM that was cloned.
const LabelFailoverTest = "debvisor/failover-test"

// Failover is the record of one failover, failback or test. Both regions keep it under the same name.
type Failover struct {
	Meta
	Plan   string `json:"plan"`
	Mode   string `json:"mode"` // graceful, forced, automatic or test
	From   string `json:"from"`
	To     string `json:"to"`
	FromID string `json:"from_id"` // cluster IDs
	ToID   string `json:"to_id"`
	Term   uint64 `json:"term"` // of the plan; from a release or a takeover on, the new one
	By     string `json:"by,omitzero"`
	Reason string `json:"reason,omitzero"`

	State   string         `json:"state"` // running, done or failed
	Phase   string         `json:"phase"`
	Group   int            `json:"group,omitzero"` // position of the plan's step that is being stopped or started
	Seq     uint64         `json:"seq"`            // grows with every change
	Steps   []FailoverStep `json:"steps"`
	Notes   []string       `json:"notes,omitzero"`
	Error   string         `json:"error,omitzero"`
	BeganAt time.Time      `json:"began_at"`
	EndedAt time.Time      `json:"ended_at,omitzero"`

	Point   uint64        `json:"point,omitzero"` // number of the recovery point that was used
	PointAt time.Time     `json:"point_at,omitzero"`
	Lost    time.Duration `json:"rpo_ns"`           // measured RPO: the age of that point; 0 for a graceful failover
	Took    time.Duration `json:"rto_ns,omitzero"`  // measured RTO: from the first stop, or else the request, until all guests were up
	Screens []string      `json:"screens,omitzero"` // VMs of which a test has taken a screenshot, in the target region

	VMs     []string    `json:"vms,omitzero" since:"3"`     // names of the chosen VMs; default: all
	Waiting []WaitingVM `json:"waiting,omitzero" since:"3"` // VMs that it did not start
	Retry   bool        `json:"retry,omitzero" since:"3"`   // it starts VMs that an earlier failover left waiting
	Keep    bool        `json:"keep,omitzero" since:"3"`    // the clones of this test run until a user ends it

	Shutdown ShutdownOptions `json:"shutdown,omitzero" since:"3"` // how a graceful failover stops the guests
}

// FailoverStep is one step of a failover.
type FailoverStep struct {
	Name    string    `json:"name"`
	Phase   string    `json:"phase"`
	BeganAt time.Time `json:"began_at"`
	EndedAt time.Time `json:"ended_at,omitzero"`
	Detail  string    `json:"detail,omitzero"`
}

// Running reports whether the failover has not ended.
func (f *Failover) Running() bool { return f != nil && f.State == TaskRunning }

// Held reports whether a test has started its clones, and waits for a user to end it.
func (f *Failover) Held() bool { return f.Running() && f.Keep && f.Phase == PhaseClean }

// Preparing reports whether the target has yet to create the VMs. A retry has no PhasePrepare, which would freeze the plan.
func (f *Failover) Preparing() bool {
	return f.Running() && (f.Phase == PhasePrepare || f.Retry && len(f.Steps) == 1)
}

// Chooses reports whether the failover is meant to start the VM with that name.
func (f *Failover) Chooses(vm string) bool { return len(f.VMs) == 0 || slices.Contains(f.VMs, vm) }

// Released reports whether the owner's phases are over.
func (f *Failover) Released() bool {
	return f.Phase != PhaseSync && f.Phase != PhaseStop && f.Phase != PhaseFlush
}

// Driver is the cluster ID of the region whose turn it is.
func (f *Failover) Driver() string {
	if f.Released() {
		return f.ToID
	}
	return f.FromID
}

// Validate implements Object. A failover may come from another region.
func (f *Failover) Validate() error {
	var p problems
	f.check(&p, true)
	checkOneOf(&p, "mode", f.Mode, FailoverGraceful, FailoverForced, FailoverAutomatic, FailoverTest)
	checkOneOf(&p, "state", f.State, TaskRunning, TaskDone, TaskFailed)
	checkOneOf(&p, "phase", f.Phase, PhaseSync, PhaseStop, PhaseFlush, PhasePrepare, PhaseClone, PhaseStart, PhaseHook, PhaseClean)
	checkNames(&p, "screens", f.Screens, FailoverScreensMax)
	if n := len(f.Steps); n == 0 || n > 2*PlanStepsMax+10 || len(f.Notes) > FailoverNotesMax || f.Group < 0 || f.Group > PlanStepsMax {
		_ = p.add("steps", "has %d steps and %d notes", n, len(f.Notes))
		return p.err()
	}
	texts := append([]string{f.By, f.Reason, f.Error}, f.Notes...)
	checkNames(&p, "vms", f.VMs, PlanVMsMax)
	if len(f.Waiting) > WaitingVMsMax {
		_ = p.add("waiting", "has %d entries", len(f.Waiting)).Allow("at most %d", WaitingVMsMax)
	}
	for _, vm := range f.Waiting {
		texts = append(texts, vm.ID, vm.Name, vm.Reason, vm.Backup, vm.Usual)
	}
	for _, s := range f.Steps {
		texts = append(texts, s.Name, s.Phase, s.Detail)
	}
	for _, text := range texts {
		checkText(&p, "reason", text, TextLengthMax)
	}
	return p.err()
}

// FailoverScreen is a screenshot from the last test of a plan. Its name is the plan's key and the VM's name.
type FailoverScreen struct {
	Meta
	Failover string `json:"failover"`
	JPEG     []byte `json:"jpeg"`
}

// Validate implements Object.
func (*FailoverScreen) Validate() error { return nil }

// FailoverArgs ask for a failover.
type FailoverArgs struct {
	To      string `json:"to,omitzero"`      // default: the first target that is healthy, has a point and has room
	Back    bool   `json:"back,omitzero"`    // to the region where the plan was created
	Test    bool   `json:"test,omitzero"`    // start isolated clones instead
	Force   bool   `json:"force,omitzero"`   // without the owner; the VMs may then run in both regions
	Confirm string `json:"confirm,omitzero"` // with force: the name of the owner's region
	Point   uint64 `json:"point,omitzero"`   // with force or test: number of an older recovery point
	Reason  string `json:"reason,omitzero"`

	VMs  *[]string `json:"vms,omitzero"`  // start only the VMs with these names; the others wait for a retry
	Keep bool      `json:"keep,omitzero"` // with test: keep the clones running until the test is ended

	Shutdown ShutdownOptions `json:"shutdown,omitzero"` // how a graceful failover stops the guests
}

// RetryFailoverArgs ask for VMs to start that a failover has left waiting.
type RetryFailoverArgs struct {
	VMs    []string `json:"vms,omitzero"`   // names; default: all that wait
	Point  uint64   `json:"point,omitzero"` // number of another recovery point to start them from
	Force  bool     `json:"force,omitzero"` // also start VMs that another region may have started since
	Reason string   `json:"reason,omitzero"`
}

// FailoverPreview says what a failover would do.
type FailoverPreview struct {
	Plan    string        `json:"plan"`
	Mode    string        `json:"mode,omitzero"`
	From    string        `json:"from"`
	To      string        `json:"to"`
	At      string        `json:"at,omitzero"` // the request has to be sent to this region instead
	Point   uint64        `json:"point,omitzero"`
	PointAt time.Time     `json:"point_at,omitzero"`
	AtStake time.Duration `json:"at_stake_ns"` // the writes of this much time would be lost
	VMs     []PreviewedVM `json:"vms"`         // in the order of their start
	Notes   []string      `json:"notes,omitzero"`
	Problem string        `json:"problem,omitzero"` // why the VMs could not start there

	Waiting []WaitingVM `json:"waiting,omitzero"` // VMs that would not start; vms does not list them

	NoteDetails []Note `json:"note_details,omitzero"` // the notes as data
}

// PreviewedVM is a VM as it would be at the target.
type PreviewedVM struct {
	Name      string   `json:"name"`
	Step      string   `json:"step,omitzero"`
	Power     string   `json:"power"`
	Node      string   `json:"node,omitzero"`
	Pools     []string `json:"pools,omitzero"`
	Networks  []string `json:"networks,omitzero"`
	Addresses []string `json:"addresses,omitzero"`
}
