package copies

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

// Incident is one failure with the VMs that it affects. It is derived when it is read.
type Incident struct {
	Cause IncidentCause `json:"cause"`
	Step  string        `json:"step" doc:"the next step: confirm, recover, remove or replace"`
	VMs   []IncidentVM  `json:"vms,omitzero" doc:"highest priority first"`
}

// IncidentCause is the node or the storage that has failed.
type IncidentCause struct {
	Kind string `json:"kind" doc:"node, pool, or volume for disks that are lost in a working pool"`
	Name string `json:"name" doc:"name of the node or the pool"`
	Node string `json:"node,omitzero" doc:"the node on which a local pool has failed"`
}

// IncidentVM says what a recovery would do for a VM, or has done.
type IncidentVM struct {
	Tenant   string        `json:"tenant"`
	VM       string        `json:"vm"`
	Outcome  string        `json:"outcome" doc:"intact, recoverable, needs_choice, copy_unreachable, no_copy, restoring or recovered"`
	MayRun   bool          `json:"may_run,omitzero" doc:"the guest may still be running, so it cannot be recovered yet"`
	Copy     string        `json:"copy,omitzero" doc:"ID of the best copy; the oldest, if the disks have different ones"`
	CopyTime time.Time     `json:"copy_time,omitzero" doc:"the instant that the copy holds"`
	Lossless bool          `json:"lossless,omitzero" doc:"the copy has all writes"`
	Loss     time.Duration `json:"loss_ns,omitzero" doc:"the longest period of writes that the copy may lack; omitted: unknown"`
	Uncopied []string      `json:"uncopied,omitzero" doc:"lost disks that have no usable copy, although others have one"`
	Blocked  string        `json:"blocked,omitzero" doc:"why no node can start the VM, although it has its disks"`
	Pinned   bool          `json:"pinned,omitzero" doc:"it is blocked by its pin to an unreachable node"`
	Locked   bool          `json:"locked,omitzero" doc:"its start on another node waits until the storage drops the locks of its disks"`
}

// The outcomes of an IncidentVM.
const (
	outcomeIntact          = "intact"
	outcomeRecoverable     = "recoverable"
	outcomeNeedsChoice     = "needs_choice"
	outcomeCopyUnreachable = "copy_unreachable"
	outcomeNoCopy          = "no_copy"
	outcomeRestoring       = "restoring"
	outcomeRecovered       = "recovered"
)

// outages groups the VMs that a caller may read by the failures that affect them.
type outages struct {
	caller   service.Caller
	view     *fsm.View
	known    *inventory.Inventory
	vms      map[IncidentCause][]IncidentVM // also has the failures without VMs
	replaced map[string]displacement        // by the ID of a VM whose former disk is on a failed node or pool
	places   map[string]api.Decision        // by the key of a VM that needs a node once all unreachable ones are off
}

type displacement struct {
	cause IncidentCause
	since time.Time
}

func listIncidents(r service.Request, _ *listInput) error {
	view := r.ReadAvailable()
	o := outages{caller: r, view: view, known: inventory.New(view, r.Now()),
		vms: map[IncidentCause][]IncidentVM{}, replaced: map[string]displacement{}}
	o.findFailures()
	o.forecast(r)
	for _, vm := range byPriority(view) {
		// The next step of an administrator depends on the VMs of all tenants.
		if (inTenant(r, vm.Tenant) || !r.TenantBound()) && !fsm.IsTestVM(view, vm) && r.Decide(authz.Read, api.KindVM, &vm.Meta).Allowed {
			o.add(vm)
		}
	}
	causes := slices.SortedFunc(maps.Keys(o.vms), func(a, b IncidentCause) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node))
	})
	list := []Incident{}
	for _, cause := range causes {
		if o.listed(cause) {
			step := o.nextStep(cause)
			vms := slices.DeleteFunc(o.vms[cause], func(row IncidentVM) bool { return !inTenant(r, row.Tenant) })
			list = append(list, Incident{Cause: cause, Step: step, VMs: vms})
		}
	}
	return r.Answer(list)
}

func nodeCause(name string) IncidentCause { return IncidentCause{Kind: api.KindNode, Name: name} }

func (o *outages) findFailures() {
	for node := range fsm.Nodes.All(o.view) {
		if node.Lease != api.NodeLive && node.Epoch > 0 && !node.Witness {
			o.vms[nodeCause(node.Name)] = nil
		}
	}
	for stored := range fsm.Replicas.All(o.view) {
		if stored.Kind != api.KindVolume || stored.From != "" {
			continue
		}
		cause := o.causeOf(stored)
		if cause.Kind == api.KindPool {
			o.vms[cause] = nil
		}
		v := fsm.Volumes.Get(o.view, stored.Of)
		if o.failed(cause) && v != nil && v.ID == stored.OfID && v.SetAside != nil && v.SetAside.Origin == api.SetAsideRecovery {
			o.replaced[v.SetAside.VMID] = displacement{cause, v.SetAside.Time}
		}
	}
}

func (o *outages) forecast(r service.Request) {
	var confirmations []fsm.Entry
	for node := range fsm.Nodes.All(o.view) {
		if o.failed(nodeCause(node.Name)) && !node.ConfirmedOff {
			confirmations = append(confirmations, fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: node.Name, Epoch: node.Epoch}))
		}
	}
	if len(o.vms) > 0 {
		o.places = r.Forecast(confirmations...)
	}
}

// PinnedToLostNode reports whether a VM may run only on a node that is unreachable or was removed.
func PinnedToLostNode(view *fsm.View, vm *api.VM) bool {
	return vm.Placement.Node != "" && cmp.Or(fsm.Nodes.Get(view, vm.Placement.Node), &api.Node{}).Lease != api.NodeLive
}

func (o *outages) failed(cause IncidentCause) bool {
	_, failed := o.vms[cause]
	return failed
}

// causeOf names the reason why a volume would be unreadable.
func (o *outages) causeOf(stored *api.Replica) IncidentCause {
	cause := IncidentCause{Kind: api.KindVolume, Name: stored.Pool}
	pool := fsm.Pools.Get(o.view, stored.Pool)
	node := cmp.Or(fsm.Nodes.Get(o.view, stored.Node), &api.Node{})
	if pool != nil && !pool.SeenByAll() {
		if node.Lease != api.NodeLive {
			return nodeCause(stored.Node)
		}
		cause.Node = stored.Node
	}
	locked := slices.ContainsFunc(node.Pools, func(s api.PoolStatus) bool { return s.Pool == stored.Pool && s.Locked })
	if !locked && fsm.PoolProblem(o.view, stored) != "" {
		cause.Kind = api.KindPool
	}
	return cause
}

func (o *outages) add(vm *api.VM) {
	i := cmp.Or(fsm.Instances.Get(o.view, vm.ID), &api.Instance{})
	record := func(cause IncidentCause, row IncidentVM) {
		row.Tenant = vm.Tenant
		row.VM = vm.Name
		place, needsNode := o.places[keyOf(vm)]
		if needsNode && place.Node == "" && (row.Outcome == outcomeIntact || row.Outcome == outcomeRecovered) {
			row.Blocked = api.Reword(place.Summary)
			row.Pinned = PinnedToLostNode(o.view, vm)
		}
		row.Locked = i.DiskLocked && !row.MayRun
		o.vms[cause] = append(o.vms[cause], row)
	}
	left := cmp.Or(i.Recovery, i.Recovered, &api.Recovery{})
	former, replaced := o.replaced[vm.ID]
	switch {
	case len(disksToRecover(o.view, o.known, vm)) > 0:
		r := newRecovery(o.caller, o.view, o.known, vm, api.RecoverVMArgs{})
		stored := cmp.Or(o.known.Replica(r.lost[0].Parts[0].Volume), &api.Replica{})
		record(o.causeOf(stored), r.estimate())
	case unfencedNode(o.view, vm) != "":
		record(nodeCause(unfencedNode(o.view, vm)), IncidentVM{Outcome: outcomeIntact, MayRun: true})
	case replaced:
		record(former.cause, o.progress(vm, former.since, outcomeRecovered))
	case o.inOutage(left):
		record(nodeCause(left.From), o.progress(vm, left.Since, outcomeIntact))
	}
}

// inOutage reports whether the node that a VM has left has been down ever since.
func (o *outages) inOutage(left *api.Recovery) bool {
	node := fsm.Nodes.Get(o.view, left.From)
	return node != nil && node.Lease != api.NodeLive && node.Epoch == left.FromEpoch
}

// estimate makes the choice of a recovery without opening a store or asking a region.
func (r *recovery) estimate() IncidentVM {
	r.stateOnly = true
	row := IncidentVM{Outcome: outcomeNoCopy, MayRun: unfencedNode(r.view, r.vm) != "" || r.stillRunning()}
	for _, disk := range diskNames(r.replaced) {
		if r.chooseFor(disk) != nil {
			row.Outcome = outcomeNeedsChoice
			return row
		}
		if slices.ContainsFunc(r.all, func(c *inventory.Copy) bool { return c.Independent() && c.MayExist() && c.Part(disk) != nil }) {
			row.Outcome = outcomeCopyUnreachable
		}
	}
	used := r.used()
	if len(used) == 0 {
		return row
	}
	oldest := used[0]
	for _, c := range used {
		if oldest.Newer(c) {
			oldest = c
		}
	}
	row.Outcome = outcomeRecoverable
	row.Copy = oldest.ID
	row.CopyTime = oldest.Time
	row.Lossless = oldest.Current
	row.Loss = r.loss(oldest)
	row.Uncopied = r.disksFrom(nil)
	return row
}

// progress describes the copies from which a VM has continued since its last write before a failure. Without any, it has the given
// outcome.
func (o *outages) progress(vm *api.VM, since time.Time, outcome string) IncidentVM {
	row := IncidentVM{Outcome: outcome}
	disks := o.known.Disks(vm)
	for _, d := range disks {
		var fork api.DiskFork // the last one, because the VM may have been recovered again
		if len(d.Forks) > 0 {
			fork = d.Forks[len(d.Forks)-1]
		}
		if fork.Time.IsZero() || fork.Time.Before(since) {
			continue
		}
		row.Outcome = outcomeRecovered
		if fork.From.IsZero() {
			row.Uncopied = append(row.Uncopied, d.Name())
		} else if row.CopyTime.IsZero() || fork.From.Before(row.CopyTime) {
			row.Copy = fork.Source
			row.CopyTime = fork.From
			row.Loss = fsm.WritesLost(fork.From, since)
		}
	}
	if row.Copy != "" && !slices.ContainsFunc(Visible(o.caller, o.known.Of(vm)), func(c *inventory.Copy) bool { return c.ID == row.Copy }) {
		row.Copy = ""
	}
	if slices.ContainsFunc(disks, func(d *inventory.Copy) bool { return d.State == api.CopyIncomplete }) {
		row.Outcome = outcomeRestoring
	}
	return row
}

// listed omits a planned absence, and a failure that concerns neither the caller nor one of the caller's VMs.
func (o *outages) listed(cause IncidentCause) bool {
	affectsVMs := len(o.vms[cause]) > 0
	node := fsm.Nodes.Get(o.view, cause.Name)
	if cause.Kind == api.KindNode && node != nil {
		if fsm.RebootExpected(o.view, node.Name, o.caller.Now()) || node.Unschedulable && !affectsVMs {
			return false
		}
	}
	return affectsVMs || !o.caller.TenantBound() && o.caller.Sees(cause.Kind, cause.Name)
}

func (o *outages) nextStep(cause IncidentCause) string {
	unfinished := func(row IncidentVM) bool {
		settled := row.Outcome == outcomeIntact || row.Outcome == outcomeRecovered || row.Outcome == outcomeNoCopy
		return !settled || row.Blocked != "" || row.Locked
	}
	switch {
	case slices.ContainsFunc(o.vms[cause], func(row IncidentVM) bool { return row.MayRun }):
		return "confirm"
	case slices.ContainsFunc(o.vms[cause], unfinished) || cause.Kind == api.KindVolume:
		return "recover"
	case cause.Node != "" || cause.Kind == api.KindNode && fsm.Nodes.Get(o.view, cause.Name) == nil:
		return "replace"
	}
	return "remove"
}
