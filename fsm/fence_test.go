package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// reportPools says how a node sees the default pool.
func (g *guarded) reportPools(node string, status api.PoolStatus) {
	g.tb.Helper()
	status.Pool = fsm.DefaultPool
	g.do(fsm.ReportNode.Entry(fsm.NodeReport{Node: node, Epoch: g.epochs[node], Pools: []api.PoolStatus{status}}))
}

func (g *guarded) open(gen uint64, holders ...string) *api.Error {
	in := fsm.InstanceOpen{VM: g.id, Gen: gen, Node: "node1", Epoch: g.epochs["node1"]}
	for _, name := range holders {
		in.Holders = append(in.Holders, api.StorageHolder{Pool: fsm.DefaultPool, Name: name})
	}
	return g.propose(fsm.OpenInstance.Entry(in)).Err
}

func TestStorageThatFencesMakesTheClassOfAHost(t *testing.T) {
	t.Parallel()
	for class, want := range map[string][2]string{"": {api.HostClassC, api.HostClassD}, api.HostClassB: {api.HostClassA, api.HostClassB}, api.HostClassD: {api.HostClassC, api.HostClassD}} {
		g := newGuarded(t, api.HANone, class)
		g.reportPools("node1", api.PoolStatus{Fences: true})
		if got := fsm.Nodes.Get(g.f.Read(), "node1").Class(); got != want[0] {
			t.Errorf("class %q with storage that fences: got %s, want %s", class, got, want[0])
		}
		g.reportPools("node1", api.PoolStatus{})
		if got := fsm.Nodes.Get(g.f.Read(), "node1").Class(); got != want[1] {
			t.Errorf("class %q without it again: got %s, want %s", class, got, want[1])
		}
	}
}

// TestWhatAGuestHasOpenDecidesWhatGuardsIt opens guests on disks that can be taken from
// their host, and on one that cannot.
func TestWhatAGuestHasOpenDecidesWhatGuardsIt(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, api.HAStorage, api.HostClassD, api.HostClassD)
	if g.row().Guard != "" {
		t.Fatalf("before anything is known: %+v", g.row())
	}
	volume := api.Volume{Meta: api.Meta{Name: "data", Tenant: api.DefaultTenant}, Pool: fsm.DefaultPool, SizeBytes: api.GiB, Format: api.FormatRaw}
	if out := put(g.cluster, fsm.Volumes.Put, volume); out.Err != nil {
		t.Fatal(out.Err)
	}
	web := *fsm.VMs.Get(g.f.Read(), "default/web")
	web.Disks = []api.Disk{{Name: "data", Volume: "data"}}
	if out := put(g.cluster, fsm.VMs.Put, web); out.Err != nil {
		t.Fatal(out.Err)
	}
	for _, c := range []struct {
		status api.PoolStatus
		guard  string
		says   string
	}{
		{api.PoolStatus{Fences: true}, api.HAStorage, ""},
		{api.PoolStatus{FencesText: "its user may not"}, "", "its user may not"},
		{api.PoolStatus{}, "", "disk data is in pool local"},
	} {
		g.reportPools("node1", c.status)
		if err := g.open(g.row().Gen, "10.0.0.1:0/7"); err != nil {
			t.Fatal(err)
		}
		if i := g.row(); i.Guard != c.guard || len(i.Holders) != 1 || i.Holders[0].Name != "10.0.0.1:0/7" {
			t.Errorf("opened with %+v: got guard %q, holders %v", c.status, i.Guard, i.Holders)
		}
		view := g.f.Read()
		err := fsm.UnfencedDisk(view, fsm.Nodes.Get(view, "node1"), fsm.VMs.Get(view, "default/web"))
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Message, c.says) {
			t.Errorf("with %+v: got %v, want %q", c.status, err, c.says)
		}
	}
}

// TestALateWordOnAGuestThatHasEndedCountsNoMore: another one executes by then, and it is that
// one who has to be shut out.
func TestALateWordOnAGuestThatHasEndedCountsNoMore(t *testing.T) {
	t.Parallel()
	m := newMovingStored(t)
	if err := m.abort("node1", m.epochs["node1"]); err != nil {
		t.Fatal(err)
	}
	named := func(n int) []api.StorageHolder {
		return []api.StorageHolder{{Pool: fsm.DefaultPool, Name: fmt.Sprint("10.0.0.1:0/", n)}}
	}
	open := func(instead, holders []api.StorageHolder) *api.Error {
		return m.propose(fsm.OpenInstance.Entry(fsm.InstanceOpen{VM: m.id, Gen: m.row().Gen, Node: "node1", Epoch: m.epochs["node1"], Holders: holders, Instead: instead})).Err
	}
	if err := open(named(1), named(3)); err != nil {
		t.Fatal(err)
	}
	for _, instead := range [][]api.StorageHolder{named(1), {}} {
		if err := open(instead, named(3)); err != nil {
			t.Errorf("a repetition: %v", err)
		}
		if err := open(instead, named(2)); api.CodeOf(err) != api.CodeUnavailable || !slices.Equal(m.row().Holders, named(3)) {
			t.Errorf("instead of %v: %v, and it is %v to its storage", instead, err, m.row().Holders)
		}
	}
}

// TestWhoIsToBeShutOutIsKnownWhenTheHostIsLost: and nobody is named after that.
func TestWhoIsToBeShutOutIsKnownWhenTheHostIsLost(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, api.HAStorage, api.HostClassC, api.HostClassC)
	gen := g.row().Gen
	if err := g.open(gen+1, "x/1"); err == nil {
		t.Error("opened at another gen")
	}
	if err := g.open(gen, strings.Repeat("x", api.NameLengthMax+1)); err == nil {
		t.Error("opened by a name without end")
	}
	if err := g.open(gen, "10.0.0.1:0/7", "10.0.0.1:0/8"); err != nil {
		t.Fatal(err)
	}
	g.expire(1)
	if i := g.row(); len(i.Holders) != 2 || i.Recovery == nil || !i.Recovery.Unfenced {
		t.Fatalf("after the loss of its host: %+v", i)
	}
	if err := g.open(gen, "10.0.0.1:0/9"); err == nil {
		t.Error("a host that was given up opens a guest")
	}
	if err := g.fence(gen, "node1", 1); err != nil {
		t.Fatal(err)
	}
	g.mustAssign(2)
	if i := g.row(); len(i.Holders) != 0 {
		t.Errorf("the next start begins with %v", i.Holders)
	}
	leased := newGuarded(t, api.HALease, api.HostClassA)
	if err := leased.open(leased.row().Gen); err == nil {
		t.Error("a guest under the lease is opened as if it were not")
	}
}

// TestANewRegistrationKeepsWhatStorageCanDo: nothing about the pools is new afterwards, and
// so nothing would be reported.
func TestANewRegistrationKeepsWhatStorageCanDo(t *testing.T) {
	t.Parallel()
	for class, want := range map[string]string{api.HostClassB: api.HostClassA, api.HostClassD: api.HostClassC} {
		g := newGuarded(t, api.HANone, class)
		g.reportPools("node1", api.PoolStatus{Fences: true})
		g.register(1, class)
		if got := fsm.Nodes.Get(g.f.Read(), "node1").Class(); got != want {
			t.Errorf("registered again as %s: got class %s, want %s", class, got, want)
		}
	}
}

// TestDisksStayWithAVMUntilItsHostIsShutOut: its old guest writes to them still, and
// whoever has them next would be the second.
func TestDisksStayWithAVMUntilItsHostIsShutOut(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, api.HAStorage, api.HostClassC, api.HostClassC)
	for _, name := range []string{"data", "more"} {
		volume := api.Volume{Meta: api.Meta{Name: name, Tenant: api.DefaultTenant}, Pool: fsm.DefaultPool, SizeBytes: api.GiB, Format: api.FormatRaw}
		if out := put(g.cluster, fsm.Volumes.Put, volume); out.Err != nil {
			t.Fatal(out.Err)
		}
	}
	disks := func(volumes ...string) *api.Error {
		web := *fsm.VMs.Get(g.f.Read(), "default/web")
		web.Disks = nil
		for _, name := range volumes {
			web.Disks = append(web.Disks, api.Disk{Name: name, Volume: name})
		}
		return put(g.cluster, fsm.VMs.Put, web).Err
	}
	drop := func() *api.Error {
		return g.propose(fsm.VMs.Delete(api.DefaultTenant, "web", fsm.VMs.Get(g.f.Read(), "default/web").Modified)).Err
	}
	if err := disks("data"); err != nil {
		t.Fatal(err)
	}
	g.expire(1)
	for name, err := range map[string]*api.Error{"deleted": drop(), "without a disk": disks(), "another disk": disks("more"), "one disk more": disks("data", "more")} {
		if err == nil || err.Code != api.CodeConflict || !strings.Contains(err.Error(), "node1") {
			t.Errorf("%s: got %v, want what it waits for", name, err)
		}
	}
	if err := disks("data"); err != nil {
		t.Errorf("with the same disks: %v", err)
	}
	if err := g.fence(g.row().Gen, "node1", 1); err != nil {
		t.Fatal(err)
	}
	if err := disks("more"); err != nil {
		t.Errorf("once node1 is shut out: %v", err)
	}
	if err := drop(); err != nil {
		t.Errorf("once node1 is shut out: %v", err)
	}
}

// TestNoStorageGuardsWhomItDoesNotKnow: only who is recorded is shut out.
func TestNoStorageGuardsWhomItDoesNotKnow(t *testing.T) {
	t.Parallel()
	s := newSharing(t, api.HAStorage, api.HostClassC, api.HostClassC)
	pools := []api.PoolStatus{{Pool: "san", Fences: true}}
	s.do(fsm.ReportNode.Entry(fsm.NodeReport{Node: "node1", Epoch: s.epochs["node1"], Pools: pools}))
	for _, c := range []struct {
		holders []api.StorageHolder
		guard   string
	}{
		{nil, ""},
		{[]api.StorageHolder{{Pool: fsm.DefaultPool, Name: "10.0.0.1:0/7"}}, ""},
		{[]api.StorageHolder{{Pool: "san", Name: "10.0.0.1:0/7"}}, api.HAStorage},
	} {
		s.do(fsm.OpenInstance.Entry(fsm.InstanceOpen{VM: s.id, Gen: s.row().Gen, Node: "node1", Epoch: s.epochs["node1"], Holders: c.holders}))
		if got := s.row().Guard; got != c.guard {
			t.Errorf("known as %v: guarded by %q, want %q", c.holders, got, c.guard)
		}
	}
}

// TestAVMWithoutADiskStaysWithItsHost: there is nobody whom a storage could shut out, and the
// guest would run on while the next one does.
func TestAVMWithoutADiskStaysWithItsHost(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, api.HAStorage, api.HostClassC, api.HostClassC)
	disc := vm("disc")
	disc.HA, disc.Disks = api.HAStorage, nil
	if out := put(g.cluster, fsm.VMs.Put, disc); out.Err != nil {
		t.Fatal(out.Err)
	}
	g.id = fsm.VMs.Get(g.f.Read(), "default/disc").ID
	g.mustAssign(1)
	if i := g.row(); i.Guard != "" {
		t.Errorf("assigned it is guarded by %q", i.Guard)
	}
	if err := g.open(g.row().Gen); err != nil {
		t.Fatal(err)
	}
	g.expire(1)
	if i := g.row(); i.Owner != "node1" || i.Guard != "" {
		t.Errorf("after the loss of its host: %+v", i)
	}
	view := g.f.Read()
	if err := fsm.UnfencedDisk(view, fsm.Nodes.Get(view, "node1"), fsm.VMs.Get(view, "default/disc")); err == nil ||
		!strings.Contains(err.Message, "has no writable disk") {
		t.Errorf("got %v, want why", err)
	}
}

// TestADiskMovesWithWhoItsGuestIsThere, or the guest loses its guard in the same entry.
func TestADiskMovesWithWhoItsGuestIsThere(t *testing.T) {
	t.Parallel()
	there := []api.StorageHolder{{Pool: "other", Name: "10.0.0.1:0/2"}}
	for name, c := range map[string]struct {
		fences  bool
		holders []api.StorageHolder
		guard   string
	}{"known": {true, there, api.HAStorage}, "unknown": {true, nil, ""}, "where nobody is shut out": {false, there, ""}} {
		m := newMovingStored(t)
		epoch, gen := m.epochs["node1"], m.row().Gen
		m.do(fsm.AbortMigration.Entry(fsm.MigrationAbort{VM: m.id, Gen: gen, Node: "node1", Epoch: epoch}))
		put(m.cluster, fsm.Pools.Put, api.Pool{Meta: api.Meta{Name: "other"}, Driver: api.PoolDir})
		m.do(fsm.ReportNode.Entry(fsm.NodeReport{Node: "node1", Epoch: epoch, Pools: []api.PoolStatus{{Pool: fsm.DefaultPool, Fences: true}, {Pool: "other", Fences: c.fences}}}))
		m.do(fsm.MoveVolume.Entry(fsm.VolumeMoved{Volume: "default/web-root", ID: m.volume, From: fsm.DefaultPool, To: "other", Node: "node1", Epoch: epoch, VM: m.id, Gen: gen, Holders: c.holders}))
		if i := m.row(); i.Guard != c.guard || len(i.Holders) != len(c.holders) {
			t.Errorf("%s: got guard %q with %v, want %q", name, i.Guard, i.Holders, c.guard)
		}
	}
}
