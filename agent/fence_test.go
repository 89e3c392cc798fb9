package agent_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// fence is a storage that remembers whom it has shut out.
type fence struct {
	host func() *host

	mu      sync.Mutex // guards below
	asked   int
	states  []string // of the guest, when its storage was asked who has its disks
	silent  bool
	closed  string // a volume that nobody has open
	dead    string // who had all volumes open, was killed, and is still named
	out     []string
	volumes []string
}

func (f *fence) CheckFencing(context.Context, plugins.PoolSpec) error { return nil }

func (f *fence) Holders(_ context.Context, _ plugins.PoolSpec, volumes []string) (map[string][]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked++
	held := map[string][]string{}
	domains, err := f.host().hv.Domains(context.Background())
	for _, d := range domains {
		if d.State != api.InstanceStopped {
			f.states = append(f.states, d.State)
		}
	}
	for _, id := range volumes {
		if f.dead != "" {
			held[id] = []string{f.dead}
		}
		if !f.silent && id != f.closed {
			held[id] = append(held[id], fmt.Sprintf("%s/%d", f.host().name, f.asked))
		}
	}
	return held, err
}

func (f *fence) ShutOut(_ context.Context, _ plugins.PoolSpec, volumes, holders []string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.silent {
		return errors.New("nobody answers")
	}
	f.volumes, f.out = append(f.volumes, volumes...), append(f.out, holders...)
	return nil
}

func (f *fence) hush(silent bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.silent = silent
}

// fenced has the host's storage shut hosts out.
func fenced(h *host) *fence {
	f := &fence{host: func() *host { return h }}
	before := h.change
	h.change = func(c *agent.Config) {
		if before != nil {
			before(c)
		}
		c.Fencing = map[string]plugins.Fencing{api.PoolDir: f}
	}
	return f
}

func stored(name string) api.VM {
	v := vm(name)
	v.HA = api.HAStorage
	return v
}

func (h *host) untilClass(class string) {
	h.t.Helper()
	h.until("its class is "+class, func(v *fsm.View) bool { return fsm.Nodes.Get(v, h.name).Class() == class })
}

func TestAGuestExecutesOnceItIsKnownWhomToShutOut(t *testing.T) {
	t.Parallel()
	_, hosts := newLog(t, "node1")
	h := hosts["node1"]
	f := fenced(h)
	h.start()
	h.untilClass(api.HostClassC)
	f.hush(true)
	id := h.create(stored("web"))
	h.until("its start fails", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return i.State == api.InstanceFailed && strings.Contains(i.Reason, "does not report the VM as a client")
	})
	if i := h.instance(id); len(i.Holders) != 0 {
		t.Errorf("a guest that did not start is %v", i.Holders)
	}
	f.hush(false)
	h.untilState(id, api.InstanceRunning)
	i := h.instance(id)
	if i.Guard != api.HAStorage || len(i.Holders) != 1 || i.Holders[0].Pool != fsm.DefaultPool {
		t.Errorf("it runs as %+v", i)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.states) == 0 || slices.ContainsFunc(f.states, func(s string) bool { return s != api.InstancePaused }) {
		t.Errorf("when its storage was asked the guest was %v, want it paused", f.states)
	}
}

// TestWhoHadADiskBeforeIsNotTakenForItsGuest: a storage may have shut out by itself who was
// killed, and for a while only; then nobody could say that the guest is shut out for good.
func TestWhoHadADiskBeforeIsNotTakenForItsGuest(t *testing.T) {
	t.Parallel()
	_, hosts := newLog(t, "node1")
	h := hosts["node1"]
	f := fenced(h)
	f.dead = "killed"
	h.start()
	h.untilClass(api.HostClassC)
	f.hush(true)
	id := h.create(stored("web"))
	h.until("its start fails", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return i.State == api.InstanceFailed && strings.Contains(i.Reason, "does not report the VM as a client")
	})
	f.hush(false)
	h.untilState(id, api.InstanceRunning)
	if i := h.instance(id); i.Guard != api.HAStorage || len(i.Holders) != 1 || i.Holders[0].Name == f.dead {
		t.Errorf("it runs as %+v", i)
	}
}

// TestAGuestWhoseStartWasNotFinishedIsStartedAnew: the agent dies before the cluster knows
// whom to shut out. One that runs as it should stays when the agent begins anew.
func TestAGuestWhoseStartWasNotFinishedIsStartedAnew(t *testing.T) {
	t.Parallel()
	_, hosts := newLog(t, "node1")
	h := hosts["node1"]
	fenced(h)
	h.start()
	h.untilClass(api.HostClassC)
	met := make(chan struct{})
	var once sync.Once
	twist := func(e fsm.Entry) (bool, error) {
		if e.Op != fsm.OpenInstance.Op() {
			return true, nil
		}
		once.Do(func() { close(met) })
		return false, api.Errorf(api.CodeUnknown, "nobody knows")
	}
	h.log.twist.Store(&twist)
	id := h.create(stored("web"))
	<-met
	h.hv.Close() // so that the agent cannot end the guest
	h.end()
	h.log.twist.Store(nil)
	h.start()
	h.untilState(id, api.InstanceRunning)
	before := h.instance(id)
	if len(before.Holders) != 1 {
		t.Errorf("it runs as %+v", before)
	}
	h.end()
	h.start()
	h.until("it is reported again", func(v *fsm.View) bool {
		return fsm.Instances.Get(v, id).OwnerEpoch == h.epoch() || h.instance(id).State == api.InstanceRunning
	})
	if after := h.instance(id); !after.StartedAt.Equal(before.StartedAt) || after.Holders[0] != before.Holders[0] {
		t.Errorf("it was %+v and is %+v", before, after)
	}
}

// TestANodeHasStorageShutALostHostOut carries out what the leader asks for, and the former
// host ends its guest when it is back.
func TestANodeHasStorageShutALostHostOut(t *testing.T) {
	t.Parallel()
	log, hosts := newLog(t, "node1", "node2")
	lost, other := hosts["node1"], hosts["node2"]
	fenced(lost)
	f := fenced(other)
	put(lost, fsm.Pools.Put, api.Pool{Meta: api.Meta{Name: "everywhere"}, Driver: api.PoolDir, Path: t.TempDir(), Shared: true})
	lost.start()
	other.start()
	lost.untilClass(api.HostClassC)
	web := stored("web")
	web.Disks[0].Pool = "everywhere"
	id := lost.run(web)
	i := lost.instance(id)
	lost.end()
	log.must(t, fsm.ExpireNode.Entry(fsm.NodeExpire{Node: "node1", Epoch: lost.epoch(), Seq: fsm.Leases.Get(log.f.Read(), "node1").Seq}))
	args, err := json.Marshal(api.FenceArgs{Gen: i.Gen, From: "node1", FromEpoch: lost.epoch()})
	if err != nil {
		t.Fatal(err)
	}
	f.hush(true)
	other.task("first", api.TaskFence, "web", string(args))
	other.untilTask("first", api.TaskFailed)
	f.hush(false)
	other.task("second", api.TaskFence, "web", string(args))
	other.untilTask("second", api.TaskDone)
	f.mu.Lock()
	if len(f.out) != 1 || f.out[0] != i.Holders[0].Name || len(f.volumes) != 1 {
		t.Errorf("%v of %v was shut out, want %v", f.out, f.volumes, i.Holders)
	}
	f.mu.Unlock()
	log.must(t, fsm.FenceInstance.Entry(fsm.InstanceFence{VM: id, Gen: i.Gen, From: "node1", FromEpoch: lost.epoch()}))
	other.assign(id)
	other.untilState(id, api.InstanceRunning)
	lost.start()
	lost.until("the guest that was shut out is gone", func(*fsm.View) bool { _, here := lost.domain(id); return !here })
	if now := other.instance(id); now.Owner != "node2" || now.State != api.InstanceRunning {
		t.Errorf("after that it is %+v", now)
	}
}

func TestAGuestThatItsStorageGuardsMoves(t *testing.T) {
	t.Parallel()
	_, hosts := newLog(t, "node1", "node2")
	from, to := hosts["node1"], hosts["node2"]
	fenced(from)
	f := fenced(to)
	put(from, fsm.Pools.Put, api.Pool{Meta: api.Meta{Name: "everywhere"}, Driver: api.PoolDir, Path: t.TempDir(), Shared: true})
	from.start()
	to.start()
	from.untilClass(api.HostClassC)
	to.untilClass(api.HostClassC)
	web := stored("web")
	web.Disks[0].Pool = "everywhere"
	id := from.run(web)
	// A disk that is added to it waits for its next start, and keeps it from no host.
	from.edit("web", func(v *api.VM) {
		v.Disks = append(slices.Clone(v.Disks), api.Disk{Name: "more", Pool: "everywhere", SizeBytes: api.MiB})
	})
	f.mu.Lock()
	f.closed, f.dead = from.volume("web-more").ID, "the guest that it leaves"
	f.mu.Unlock()
	before := from.instance(id)
	to.ask("there", "web", api.MigrateArgs{})
	to.until("it runs there", func(v *fsm.View) bool {
		to.leadMoves(v, "there")
		i := fsm.Instances.Get(v, id)
		_, left := from.domain(id)
		return i.Owner == to.name && i.State == api.InstanceRunning && i.Migration == nil && len(i.Holders) == 1 && i.Holders[0] != before.Holders[0] && !left
	})
	after := to.instance(id)
	f.mu.Lock()
	defer f.mu.Unlock()
	if after.Guard != api.HAStorage || !after.StartedAt.Equal(before.StartedAt) || f.asked == 0 || f.states[0] != api.InstancePaused {
		t.Errorf("it was %+v and is %+v", before, after)
	}
}

// TestARunningGuestOpensNoDiskThatItsStorageDoesNotKnowItBy: nobody could shut it out of that
// one. The rest of an edit reaches it, and what it has open is let go of when it is taken away.
func TestARunningGuestOpensNoDiskThatItsStorageDoesNotKnowItBy(t *testing.T) {
	t.Parallel()
	_, hosts := newLog(t, "node1")
	h := hosts["node1"]
	fenced(h)
	h.start()
	h.untilClass(api.HostClassC)
	put(h, fsm.Volumes.Put, api.Volume{Meta: api.Meta{Name: "data", Tenant: api.DefaultTenant}, Pool: fsm.DefaultPool, SizeBytes: api.GiB, Node: h.name})
	h.untilSize("data", api.GiB)
	web := stored("web")
	web.CPUsMax = 2
	web.Disks = append(web.Disks, api.Disk{Name: "data", Volume: "data"})
	id := h.run(web)
	before := h.instance(id)
	waits := func(what, prefix string) {
		t.Helper()
		if i := h.untilUpdated("web", 1); !strings.HasPrefix(i.Pending[0], prefix) || !slices.Equal(i.Holders, before.Holders) {
			t.Errorf("%s: got pending %q, holders %v; want %q to wait", what, i.Pending, i.Holders, prefix)
		}
	}
	h.edit("web", func(v *api.VM) {
		v.CPUs, v.Disks = 2, append(v.Disks[:1:1], api.Disk{Name: "other", Volume: "data"})
	})
	waits("another name", "disks.data: ")
	h.edit("web", func(v *api.VM) {
		v.Disks = append(v.Disks[:1:1], api.Disk{Name: "data", Volume: "data"}, api.Disk{Name: "more", SizeBytes: api.MiB})
	})
	waits("a disk more", "disks.more: ")
	h.edit("web", func(v *api.VM) { v.Disks = v.Disks[:1] })
	h.untilUpdated("web", 0)
	h.edit("web", func(v *api.VM) { v.Disks = append(v.Disks[:1:1], api.Disk{Name: "data", Volume: "data"}) })
	waits("it is back", "disks.data: ")
	h.task("again", api.TaskRestart, "web", "")
	h.untilTask("again", api.TaskDone)
	h.untilUpdated("web", 0)
	if i := h.instance(id); i.Guard != api.HAStorage || len(i.Holders) != 2 {
		t.Errorf("with both disks it runs as %+v", i)
	}
}

// TestWhoOnlyReadsADiskNeedNotBeKnown: Ceph does not know who has an image open to read, and
// nothing of it has to be shut out.
func TestWhoOnlyReadsADiskNeedNotBeKnown(t *testing.T) {
	t.Parallel()
	_, hosts := newLog(t, "node1")
	h := hosts["node1"]
	f := fenced(h)
	h.start()
	h.untilClass(api.HostClassC)
	put(h, fsm.Volumes.Put, api.Volume{Meta: api.Meta{Name: "data", Tenant: api.DefaultTenant}, Pool: fsm.DefaultPool, SizeBytes: api.GiB, Node: h.name})
	h.untilSize("data", api.GiB)
	f.mu.Lock()
	f.closed = fsm.Volumes.Get(h.log.f.Read(), "default/data").ID
	f.mu.Unlock()
	web := stored("web")
	web.Disks = append(web.Disks, api.Disk{Name: "data", Volume: "data", ReadOnly: true})
	if i := h.instance(h.run(web)); i.Guard != api.HAStorage || len(i.Holders) != 1 {
		t.Errorf("it runs as %+v, want it guarded, with the holder of its own disk", i)
	}
}
