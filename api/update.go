package api

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// TaskUpdate updates the packages of hosts, one host at a time; args: UpdateArgs.
const TaskUpdate = "node.update"

// Every change of the leader takes an attempt, and the update causes some itself.
var updateVerb = TaskVerb{Name: TaskUpdate, Text: "the host update", At: TaskAtLeader, Since: 3, Args: (*UpdateArgs)(nil),
	Deadline: UpdateDeadline, DeadlineMax: UpdateDeadline, Attempts: 100, Pause: 20 * time.Millisecond}

// Limits of rolling updates.
const (
	UpdateDeadline      = 7 * 24 * time.Hour
	UpdateResumeWindow  = 24 * time.Hour // after a failure, within which a repeated update skips the finished nodes
	UpdateRebootTimeout = 30 * time.Minute
	UpdateWaitMax       = 12 * time.Hour
	UpdateCheckBytesMax = 1024
	UpdateVMsMax        = 4096 // on one node
	UpdateProblemsMax   = 256  // that a node had before its update
	PendingPackagesMax  = 100  // that a host lists; the others are only counted
)

// Values of UpdateArgs.
const (
	RebootIfNeeded = "if-needed"
	RebootAlways   = "always"
	RebootNever    = "never"

	UnmovableFail     = "fail"
	UnmovableShutdown = "shutdown"

	UpdateScopeHA       = "ha"       // set up fencing, and install nothing
	UpdateScopeReboot   = "reboot"   // reboot, and install nothing
	UpdateScopeDebvisor = "debvisor" // upgrade only the package debvisor, and restart the agent
	UpdateScopeLists    = "lists"    // only refresh apt's package lists
)

// The phases of a node's update, in order.
const (
	UpdatePending  = "pending"
	UpdateDownload = "download"
	UpdateDrain    = "drain"
	UpdateShutdown = "shutdown"
	UpdateUpgrade  = "upgrade"
	UpdateReboot   = "reboot"
	UpdateVerify   = "verify"
	UpdateCheck    = "check"
	UpdateRefill   = "refill"
	UpdateSync     = "sync"
	UpdateDone     = "done"
)

// UpdatePhases lists the phases of a node's update in order. A node skips those that it does not need.
func UpdatePhases() []string {
	return []string{UpdatePending, UpdateDownload, UpdateDrain, UpdateShutdown, UpdateUpgrade, UpdateReboot, UpdateVerify, UpdateCheck,
		UpdateRefill, UpdateSync, UpdateDone}
}

// UpdateArgs are the arguments of a rolling update.
type UpdateArgs struct {
	Nodes     []string      `json:"nodes,omitzero"`       // exactly one of nodes and all
	All       bool          `json:"all,omitzero"`         // every node, including witnesses
	Reboot    string        `json:"reboot,omitzero"`      // if-needed (default), always or never
	Unmovable string        `json:"unmovable,omitzero"`   // for VMs that cannot migrate: fail (default) or shutdown
	Check     string        `json:"check,omitzero"`       // shell command that must succeed on each updated host
	MaxWait   time.Duration `json:"max_wait_ns,omitzero"` // replaces the time limits for quorum, Ceph, reboot, health, check and standbys

	// Scope selects the work: all packages (default), ha, reboot, debvisor or lists. The scope reboot needs reboot = always, and the
	// other three need reboot = never.
	Scope string `json:"scope,omitzero" since:"6"`
}

// HASetupArgs are the arguments of the setup of HA on all hosts.
type HASetupArgs struct {
	Unmovable string `json:"unmovable,omitzero"` // for VMs that cannot leave a node that must be drained: fail (default) or shutdown
}

// Validate checks the arguments on their own.
func (a *UpdateArgs) Validate() error {
	var p problems
	a.check(&p, "")
	return p.err()
}

func (a *UpdateArgs) check(p *problems, prefix string) {
	if a.All == (len(a.Nodes) > 0) || len(a.Nodes) > NodesMax {
		_ = p.add(prefix+"nodes", "has %d names, and all is %t", len(a.Nodes), a.All).Allow("either 1 to %d nodes, or all", NodesMax)
		return
	}
	for i, name := range a.Nodes {
		p.addErr(CheckName(prefix+"nodes", name))
		if slices.Contains(a.Nodes[:i], name) {
			_ = p.add(prefix+"nodes", "has %.64q twice", name)
		}
	}
	checkOneOf(p, prefix+"reboot", a.Reboot, "", RebootIfNeeded, RebootAlways, RebootNever)
	checkOneOf(p, prefix+"unmovable", a.Unmovable, "", UnmovableFail, UnmovableShutdown)
	checkOneOf(p, prefix+"scope", a.Scope, "", UpdateScopeHA, UpdateScopeReboot, UpdateScopeDebvisor, UpdateScopeLists)
	switch a.Scope {
	case UpdateScopeReboot:
		checkOneOf(p, prefix+"reboot", a.Reboot, RebootAlways)
	case UpdateScopeHA, UpdateScopeDebvisor, UpdateScopeLists:
		checkOneOf(p, prefix+"reboot", a.Reboot, RebootNever)
	}
	checkText(p, prefix+"check", a.Check, UpdateCheckBytesMax)
	if a.Check != "" && strings.TrimSpace(a.Check) == "" {
		_ = p.add(prefix+"check", "is blank").Allow("a shell command")
	}
	checkSpan(p, prefix+"max_wait_ns", a.MaxWait, time.Second, UpdateWaitMax)
}

// Selects reports whether the update includes a node.
func (a *UpdateArgs) Selects(node string) bool { return a.All || slices.Contains(a.Nodes, node) }

// Permissions lists what an update needs apart from the permissions on single nodes and VMs.
func (a *UpdateArgs) Permissions() []RequiredPermission {
	return []RequiredPermission{HostCommandPermission(), {Verb: "drain", Kind: KindNode}}
}

// Update returns the arguments of an action that updates hosts; nil for any other action, or for none.
func (a *JobAction) Update() *UpdateArgs {
	if a == nil || a.FullVerb() != TaskUpdate {
		return nil
	}
	names, limited := a.Args["nodes"]
	wait, _ := time.ParseDuration(a.Args["max_wait"]) // checkUpdate reports the error
	return &UpdateArgs{All: !limited, Nodes: strings.Fields(strings.ReplaceAll(names, ",", " ")), Reboot: a.Args["reboot"],
		Unmovable: a.Args["unmovable"], Check: a.Args["check"], MaxWait: wait}
}

func (a *JobAction) checkUpdate(p *problems) {
	if a.onVMs() || a.Parallel != 0 || a.URL != "" || a.SignWith != "" {
		_ = p.add("action", "%s takes only args", TaskUpdate).Do("omit vms, parallel, url and sign_with")
	}
	for _, key := range slices.Sorted(maps.Keys(a.Args)) {
		checkOneOf(p, "action.args", CleanText(key, NameLengthMax), "nodes", "reboot", "unmovable", "check", "max_wait")
	}
	if _, err := time.ParseDuration(cmp.Or(a.Args["max_wait"], "0")); err != nil {
		_ = p.add("action.args.max_wait", "is %.64q", a.Args["max_wait"]).Allow("a duration, e.g. 45m")
	}
	a.Update().check(p, "action.args.")
}

// RollingUpdate is the current or last update of hosts. It outlives its task.
type RollingUpdate struct {
	Meta
	Task    string     `json:"task"`
	Args    UpdateArgs `json:"args"`
	State   string     `json:"state"` // running, done, failed or cancelled
	EndedAt time.Time  `json:"ended_at,omitzero"`
}

// Validate implements Object.
func (*RollingUpdate) Validate() error { return nil }

// NodeUpdate is the progress of a node's current or last update. Its name is the node's.
type NodeUpdate struct {
	Meta
	Task      string    `json:"task"`
	Phase     string    `json:"phase"`
	Step      uint64    `json:"step"` // log index at which the phase began; reports about another one are refused
	PhaseAt   time.Time `json:"phase_at"`
	StartedAt time.Time `json:"started_at,omitzero"`
	HostDone  bool      `json:"host_done,omitzero"` // the host has done its part of the phase
	Error     string    `json:"error,omitzero"`     // why the update stopped at this node
	Note      string    `json:"note,omitzero"`

	Scope string `json:"scope,omitzero" since:"6"` // of the update

	Cordoned    bool   `json:"cordoned,omitzero"`     // the update has cordoned the node, and has not yet undone that
	WasCordoned bool   `json:"was_cordoned,omitzero"` // before the update
	Maintenance string `json:"maintenance,omitzero"`  // reason of that earlier cordon

	Moved     []string `json:"moved,omitzero"`     // IDs of the VMs that migrate away and back
	Unmovable []string `json:"unmovable,omitzero"` // IDs of the VMs that the drain skips
	Stopped   []string `json:"stopped,omitzero"`   // IDs of the VMs that the update has shut down
	Problems  []string `json:"problems,omitzero"`  // that the node had before, and that therefore do not stop the update

	Packages    int       `json:"packages,omitzero"`     // number of pending updates after the download
	BootID      string    `json:"boot_id,omitzero"`      // before the reboot
	RebootUntil time.Time `json:"reboot_until,omitzero"` // BMC fencing is suspended until then
	Rebooted    bool      `json:"rebooted,omitzero"`
}

// Validate implements Object.
func (*NodeUpdate) Validate() error { return nil }

// HostPackages is what a node last reported about its packages. Its name is the node's.
type HostPackages struct {
	Meta
	Status PackageStatus `json:"status"`
}

// Validate implements Object.
func (*HostPackages) Validate() error { return nil }

// PackageStatus describes the pending updates of a host.
type PackageStatus struct {
	BootID       string           `json:"boot_id"`
	Pending      int              `json:"pending"`                // packages that an update would install or upgrade
	Security     int              `json:"security"`               // those of them that come from a security archive
	Packages     []PendingPackage `json:"packages,omitzero"`      // the first 100, security updates first
	RebootReason string           `json:"reboot_reason,omitzero"` // empty: the host needs no reboot
	ListsAt      time.Time        `json:"lists_at,omitzero"`      // when apt last refreshed its package lists
	Error        string           `json:"error,omitzero"`         // why the pending updates are unknown
	Unsupported  string           `json:"unsupported,omitzero"`   // why debvisor cannot update this host
	Simulated    bool             `json:"simulated,omitzero"`

	Release ReleaseStatus `json:"release,omitzero" since:"6"`
}

// ReleaseStatus describes the package debvisor on a host.
type ReleaseStatus struct {
	Running   string `json:"running,omitzero"`   // release of the agent
	Installed string `json:"installed,omitzero"` // version of the package
	Candidate string `json:"candidate,omitzero"` // version that apt would choose; empty: no repository offers the package
	Problem   string `json:"problem,omitzero"`   // why the cluster cannot upgrade the package, and what to do
}

// Target is the release that the host runs after an upgrade; empty: unknown.
func (s ReleaseStatus) Target() string { return cmp.Or(s.Candidate, s.Installed) }

// Current reports whether the agent runs the target release.
func (s ReleaseStatus) Current() bool { return s.Running != "" && s.Running == s.Target() }

// PendingPackage is an update that is not installed yet.
type PendingPackage struct {
	Name      string `json:"name"`
	Installed string `json:"installed,omitzero"` // empty: it is a new dependency
	Available string `json:"available"`
	Security  bool   `json:"security,omitzero"`
}

// UpdateStatus lists the pending updates of the hosts, with the progress of the current or last rolling update.
type UpdateStatus struct {
	Update *RollingUpdate `json:"update,omitzero"`
	Step   string         `json:"step,omitzero"` // of a running update
	Hosts  []HostUpdates  `json:"hosts"`
}

// HostUpdates is one host in an UpdateStatus.
type HostUpdates struct {
	Node       string         `json:"node"`
	Status     *PackageStatus `json:"status,omitzero"` // absent: the node has not reported
	ReportedAt time.Time      `json:"reported_at,omitzero"`
	Progress   *NodeUpdate    `json:"progress,omitzero"`
}

// UpdatePlan predicts a rolling update.
type UpdatePlan struct {
	Nodes    []NodeUpdatePlan `json:"nodes"`             // in order
	Problems []string         `json:"problems,omitzero"` // each of them prevents the update
	Hints    []string         `json:"hints,omitzero"`    // the problems without commands and flags; absent: they have none
	Notes    []string         `json:"notes,omitzero"`
}

// NodeUpdatePlan is one node in an UpdatePlan.
type NodeUpdatePlan struct {
	Node       string        `json:"node"`
	Leader     bool          `json:"leader,omitzero"`
	Pending    int           `json:"pending"`
	Reboot     string        `json:"reboot"`     // yes, no or if-needed
	Migrations int           `json:"migrations"` // VMs that migrate away
	Unmovable  []UnmovableVM `json:"unmovable,omitzero"`
	Release    ReleaseStatus `json:"release,omitzero"` // with the scope debvisor
}

// UnmovableVM is a running VM that cannot leave its node.
type UnmovableVM struct {
	VM     string `json:"vm"` // tenant/name
	Reason string `json:"reason"`
}
