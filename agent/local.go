package agent

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

const handInAgain = time.Second // between two tries to hand in what was done while nobody led

// LocalVM is a VM of this node as the node itself knows it, with or without a leader.
type LocalVM struct {
	Tenant string    `json:"tenant"`
	Name   string    `json:"name"`
	State  string    `json:"state"`          // of its guest on this machine
	Power  string    `json:"power"`          // that is wanted: on or off
	Asked  time.Time `json:"asked,omitzero"` // on this machine; the cluster has yet to hear of it
	Note   string    `json:"note,omitzero"`  // why a start has failed so far, or why the VM cannot be managed here

	// OutlivesAgent is false if the cluster would stop the guest when this agent stays down: it is guarded by the
	// lease or its storage, or the node's BMC would switch the host off. An older agent does not send it, which
	// reads as false. The package's scripts depend on it.
	OutlivesAgent bool `json:"outlives_agent"`
	// AgentNeeded says why the node's peer lease would not keep its guests running while the agent restarts; empty: it would.
	// An older agent does not send it. The package's scripts depend on it too.
	AgentNeeded *string `json:"agent_needed,omitzero"`

	ShutdownTimeout time.Duration `json:"shutdown_timeout_ns,omitzero"` // 0: the default
}

// LocalVMs lists the VMs that this node owns by its replica, by tenant and name. It fails
// when the hypervisor cannot be reached.
func (a *Agent) LocalVMs() ([]LocalVM, error) {
	out := []LocalVM{}
	for row := range fsm.Instances.By(a.view(), "owner", a.config.Name) {
		s, err := a.look(row.Name)
		if err != nil {
			return nil, api.Errorf(api.CodeUnavailable, "%s%s", unreachablePrefix, printable(err.Error()))
		}
		if s.vm == nil || s.row == nil {
			continue // deleted, and about to go
		}
		one := LocalVM{Tenant: s.vm.Tenant, Name: s.vm.Name, State: api.InstanceStopped, Power: cmp.Or(s.vm.Power, api.PowerOn), Note: a.asks.note(s.id)}
		if s.here {
			one.State = s.domain.State
		}
		one.ShutdownTimeout = s.vm.OwnShutdownTimeout(s.row)
		board := fsm.Boards.Get(a.view(), a.config.Name)
		one.OutlivesAgent = !s.executing() || row.Guard == "" && (board == nil || board.Manual)
		if s.ask != nil {
			one.Asked = s.ask.At
		}
		if one.Note == "" && !a.leased() {
			one.Note = a.limits(s)
		}
		out = append(out, one)
	}
	slices.SortFunc(out, func(a, b LocalVM) int { return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Name, b.Name)) })
	return out, nil
}

// AskPower starts or stops a VM of this node while nobody leads: api.PowerOn or PowerOff,
// by force without asking the guest. When it returns, that is written down and will be
// done, whatever becomes of this process; the cluster hears of it once somebody leads. It
// is CodeConflict while somebody leads, and for a VM that another node may have by now. One
// whose disks others see is stopped where it runs, and not started.
func (a *Agent) AskPower(ctx context.Context, tenant, name, power string, force bool) error {
	return a.askPower(ctx, tenant, name, power, api.ShutdownOptions{Force: force && power == api.PowerOff})
}

// AskShutdown is AskPower for a stop with options. If the guest may not be forced and keeps running, its power returns to on.
func (a *Agent) AskShutdown(ctx context.Context, tenant, name string, options api.ShutdownOptions) error {
	if err := options.Validate(); err != nil {
		return err
	}
	return a.askPower(ctx, tenant, name, api.PowerOff, options)
}

func (a *Agent) askPower(ctx context.Context, tenant, name, power string, options api.ShutdownOptions) error {
	if power != api.PowerOn && power != api.PowerOff {
		return api.Invalid("power", "invalid value %.64q", power).Allow("on, off")
	}
	on := power == api.PowerOn
	s, err := a.manageable(ctx, tenant, name, on)
	if err != nil {
		return err
	}
	if s.vm.On() == on && s.executing() == on {
		return nil
	}
	one := ask{Power: power, ShutdownOptions: options, Gen: s.row.Gen, Revision: s.vm.Modified, At: a.config.Clock().UTC()}
	if s.executing() {
		one.From = s.domain.StartedAt
	}
	if before, ok := a.asks.find(s.id); ok { // by a replica that may have known more
		one.Gen, one.Revision, one.At = max(one.Gen, before.Gen), max(one.Revision, before.Revision), later(one.At, before.At)
	}
	if s.row.Asked != nil {
		one.At = later(one.At, s.row.Asked.At)
	}
	a.log.Info("local power request while the cluster has no leader", "vm", s.row.VM, "id", s.id, "power", power, "force", options.Force)
	if err := a.asks.put(s.id, one); err != nil {
		return err
	}
	a.queue.touch(keyInstance + s.id)
	return nil
}

// later is now, or just after the time before it where the clock was put back since.
func later(now, before time.Time) time.Time {
	if now.After(before) {
		return now
	}
	return before.Add(time.Nanosecond)
}

// LocalConsole is Console for a VM that AskPower would stop.
func (a *Agent) LocalConsole(ctx context.Context, tenant, name string, replay bool) (io.ReadWriteCloser, error) {
	s, err := a.manageable(ctx, tenant, name, false)
	if err != nil {
		return nil, err
	}
	return a.Console(ctx, s.id, replay)
}

// manageable finds a VM that this node may decide about alone, a start included or not.
func (a *Agent) manageable(ctx context.Context, tenant, name string, start bool) (*sight, error) {
	if a.config.Witness {
		return nil, api.Errorf(api.CodeConflict, "node %s is a witness and does not run VMs", a.config.Name)
	}
	if err := a.barrierWithin(ctx); err == nil {
		return nil, api.Errorf(api.CodeConflict, "local commands are disabled while the cluster has a leader").
			Do("use the regular command[[, e.g. %s]]", cmdline.New("vm start %s", name))
	}
	key := api.Key(tenant, name)
	vm := fsm.VMs.Get(a.view(), key)
	if vm == nil {
		return nil, api.Errorf(api.CodeNotFound, "is not known to this node").On(api.KindVM, key)
	}
	s, err := a.look(vm.ID)
	if err != nil {
		return nil, api.Errorf(api.CodeUnavailable, "%s%s", unreachablePrefix, printable(err.Error()))
	}
	if why := a.beyond(s, start); why != "" {
		return nil, api.Errorf(api.CodeConflict, "%s", why).On(api.KindVM, key).Do("restore quorum by starting a majority of the voters")
	}
	return s, nil
}

// limits tells people what this node cannot do alone with a VM; empty: nothing.
func (a *Agent) limits(s *sight) string {
	if why := a.beyond(s, false); why != "" {
		return why
	}
	if why := a.beyond(s, true); why != "" {
		return "cannot start on this node until there is a leader: " + why
	}
	return ""
}

// beyond says why this node cannot decide alone about a VM; empty: it can, because no
// other can have the VM, or because it is not to start and its guest is the one that runs
// here: the end of that makes no second one.
func (a *Agent) beyond(s *sight, start bool) string {
	one, _ := a.records.find(s.id)
	switch {
	case s.vm == nil || s.row == nil || s.row.Owner == "":
		return "is not assigned to a node yet"
	case s.row.Owner != a.config.Name:
		return "is assigned to node " + s.row.Owner
	case s.row.Migration != nil:
		return "is migrating to node " + s.row.Migration.To
	case s.row.Adopting:
		return "is being adopted"
	case one.Gen > s.row.Gen:
		return fmt.Sprintf("ran here at generation %d, but this node's cluster state is only at generation %d", one.Gen, s.row.Gen)
	case start && fsm.ReplicationOf(s.view, s.id) != nil:
		return "belongs to a recovery plan, and may already be running in another region"
	case s.row.Guard != "":
		return underFailover(s.row.Guard)
	case !start && (s.executing() && s.domain.Gen == s.row.Gen || s.ask != nil): // or was stopped here since
		return underFailover(s.vm.HA)
	}
	return a.mayHaveLeft(s)
}

// asked is the VM with the power that was asked for on this machine, if it was and the
// cluster has not changed the VM since. After a restart the replica may be older than that.
func (a *Agent) asked(row *api.Instance, vm *api.VM) (*api.VM, *ask) {
	if row == nil || vm == nil {
		return vm, nil
	}
	one, ok := a.asks.find(row.Name)
	if !ok || one.Gen < row.Gen || one.Revision < vm.Modified && (row.Asked == nil || row.Asked.Revision != vm.Modified) {
		return vm, nil
	}
	after := *vm
	after.Power = one.Power
	return &after, &one
}

// heed takes in what was asked of the guest since the last look: nobody who asks waits for
// a backoff, and a guest that has started is not started again for the same reason.
func (a *Agent) heed(s *sight) error {
	if s.ask == nil {
		return nil
	}
	if !s.guest.heeded.Equal(s.ask.At) {
		s.guest.heeded, s.guest.notBefore, s.guest.ends = s.ask.At, time.Time{}, 0
	}
	if s.ask.Started || !s.vm.On() || !s.executing() || s.startingUp() || s.domain.StartedAt.Equal(s.ask.From) {
		return nil
	}
	s.ask.Started = true
	return a.asks.started(s.id, *s.ask)
}

// handIn tells the cluster what was done here while nobody led, once somebody does.
func (a *Agent) handIn(ctx context.Context) error {
	ticker := time.NewTicker(handInAgain)
	defer ticker.Stop()
	for {
		left := a.asks.all()
		for id, one := range left {
			if !a.leased() {
				break // nobody leads, or knows this node
			}
			if a.stopsLocally(id, one) {
				continue
			}
			if err := a.handInOne(ctx, id, one); err != nil {
				a.log.Debug("cannot submit local power request to the cluster yet", "id", id, "error", err)
			}
		}
		again := ticker.C
		if len(left) == 0 {
			again = nil
		}
		select {
		case <-ctx.Done():
			return nil
		case <-a.asks.news:
		case <-again:
		}
	}
}

func (a *Agent) handInOne(ctx context.Context, id string, one ask) error {
	epoch := a.epoch()
	e := fsm.PowerInstance.Entry(fsm.InstancePower{VM: id, Gen: one.Gen, Node: a.config.Name, Epoch: epoch, Revision: one.Revision, Power: one.Power, At: one.At})
	e.RequestID = fmt.Sprintf("%s.%d.%d", id, epoch, one.At.UnixNano()) // an answer that was lost is given again
	_, err := a.propose(ctx, e)
	if err != nil {
		if undecided(err) {
			return err
		}
		if late := a.barrierWithin(ctx); late != nil {
			return late
		}
		if row := fsm.Instances.Get(a.view(), id); row != nil && row.Owner == a.config.Name && row.Gen == one.Gen &&
			vmByID(a.view(), id) != nil && (row.Asked == nil || !row.Asked.At.After(one.At)) {
			return err // this node has registered again meanwhile
		}
		a.log.Warn("discarded local power request: the VM is no longer assigned to this node", "id", id, "power", one.Power, "error", err)
	} else {
		a.log.Info("submitted local power request to the cluster", "id", id, "power", one.Power)
	}
	if err := a.asks.drop(id, one.At); err != nil {
		return err
	}
	a.queue.touch(keyInstance + id)
	return nil
}
