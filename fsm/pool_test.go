package fsm_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func ceph(edit func(r *api.RBDPool)) api.Pool {
	p := api.Pool{Meta: api.Meta{Name: "ceph"}, Driver: api.PoolRBD, RBD: &api.RBDPool{Monitors: []string{"10.0.0.1"}, CephPool: "vms", User: "debvisor"}}
	if edit != nil {
		edit(p.RBD)
	}
	return p
}

func TestAPoolStaysWhereItsVolumesAre(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.live()
	if out := put(c, fsm.Pools.Put, ceph(nil)); out.Err != nil {
		t.Fatal(out.Err)
	}
	v := api.Volume{Meta: api.Meta{Name: "data", Tenant: api.DefaultTenant}, Pool: "ceph", SizeBytes: api.GiB, Node: "node1"}
	if out := put(c, fsm.Volumes.Put, v); out.Err != nil {
		t.Fatal(out.Err)
	}
	have := *fsm.Pools.Get(c.f.Read(), "ceph")
	edited := func(edit func(p *api.Pool, r *api.RBDPool)) api.Pool {
		p, r := have, *have.RBD
		p.RBD = &r
		edit(&p, &r)
		return p
	}
	for name, p := range map[string]api.Pool{
		"another pool of Ceph": edited(func(_ *api.Pool, r *api.RBDPool) { r.CephPool = "other" }),
		"a namespace":          edited(func(_ *api.Pool, r *api.RBDPool) { r.Namespace = "ns" }),
	} {
		refused(t, name, put(c, fsm.Pools.Put, p), api.CodeInvalid, "fixed")
	}
	refused(t, "another driver", put(c, fsm.Pools.Put, edited(func(p *api.Pool, _ *api.RBDPool) { p.Driver, p.RBD = api.PoolDir, nil })), api.CodeInvalid, "fixed")
	// Monitors and keys change while a cluster lives.
	moved := edited(func(_ *api.Pool, r *api.RBDPool) {
		r.Monitors, r.User, r.Keyring = []string{"10.0.0.7:6789"}, "other", "/etc/ceph/other"
	})
	if out := put(c, fsm.Pools.Put, moved); out.Err != nil {
		t.Error(out.Err)
	}
}

// TestEachPoolHasAPlaceOfItsOwn, however its place is written.
func TestEachPoolHasAPlaceOfItsOwn(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.live()
	dir := func(name, path string, nodes ...string) api.Pool {
		return api.Pool{Meta: api.Meta{Name: name}, Driver: api.PoolDir, Path: path, Nodes: nodes}
	}
	thin := func(name, group, pool string) api.Pool {
		return api.Pool{Meta: api.Meta{Name: name}, Driver: api.PoolLVMThin, LVM: &api.LVMPool{VolumeGroup: group, ThinPool: pool}}
	}
	other := func(edit func(r *api.RBDPool)) api.Pool {
		p := ceph(edit)
		p.Name = "ceph2"
		return p
	}
	accept := func(pools ...api.Pool) {
		t.Helper()
		for _, p := range pools {
			if out := put(c, fsm.Pools.Put, p); out.Err != nil {
				t.Fatalf("%s at %s: %v", p.Name, p.Place(), out.Err)
			}
		}
	}
	accept(dir("files", "/srv/vm"), thin("thin", "vg0", "thin"), ceph(func(r *api.RBDPool) { r.Monitors = append(r.Monitors, "fd00::1") }))
	for why, p := range map[string]api.Pool{
		"the same directory":           dir("b", "/srv/vm"),
		"one node of it":               dir("b", "/srv/vm", "node1"),
		"a directory inside":           dir("b", "/srv/vm/images"),
		"a directory around":           dir("b", "/srv"),
		"the same thin pool":           thin("b", "vg0", "thin"),
		"the same pool of Ceph":        other(func(r *api.RBDPool) { r.User = "else" }),
		"its monitor with a port":      other(func(r *api.RBDPool) { r.Monitors = []string{"10.0.0.9", "10.0.0.1:3300"} }),
		"its monitor at the old port":  other(func(r *api.RBDPool) { r.Monitors = []string{"10.0.0.1:6789"} }),
		"its monitor written at large": other(func(r *api.RBDPool) { r.Monitors = []string{"[fd00:0::1]:3300"} }),
	} {
		refused(t, why, put(c, fsm.Pools.Put, p), api.CodeInvalid, "lies in")
	}
	accept(dir("beside", "/srv/vm2"), thin("thick", "vg0", "other"), other(func(r *api.RBDPool) { r.Namespace = "second" }))

	// Two that are apart do not come together, and one that is edited stays where it is.
	hash := fmt.Sprintf("%064d", 7)
	c.do(fsm.CreateToken.Entry(fsm.TokenCreate{Name: "t", Hash: hash, Expires: c.now.Add(1e9)}))
	c.do(fsm.JoinNode.Entry(fsm.NodeJoin{ID: nodeID(2), Name: "node2", Address: "127.0.0.2:7443", TokenHash: hash}))
	accept(dir("one", "/mnt/disk", "node1"), dir("two", "/mnt/disk", "node2"))
	both := *fsm.Pools.Get(c.f.Read(), "two")
	both.Nodes = nil
	refused(t, "a pool that comes to the node of another", put(c, fsm.Pools.Put, both), api.CodeInvalid, "lies in")
	edited := *fsm.Pools.Get(c.f.Read(), "files")
	edited.ReserveBytes = api.GiB
	accept(edited)
}

func TestTheDefaultPoolKeepsFiles(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.live()
	p := ceph(nil)
	p.Name = fsm.DefaultPool
	p.Modified = fsm.Pools.Get(c.f.Read(), fsm.DefaultPool).Modified
	refused(t, "a default pool without files", put(c, fsm.Pools.Put, p), api.CodeInvalid, "files")
}

// Devices share what they hold, whatever format their rows ask for in a file.
func TestRawVolumesOfDevicesHaveLinkedClones(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	epoch := c.live()
	c.do(fsm.ReportNode.Entry(fsm.NodeReport{Node: "node1", Epoch: epoch, Capacity: api.Capacity{CPUs: 4, MemoryBytes: api.GiB},
		Pools: []api.PoolStatus{{Pool: "ceph", TotalBytes: 100 * api.GiB, FreeBytes: 90 * api.GiB}}}))
	if out := put(c, fsm.Pools.Put, ceph(nil)); out.Err != nil {
		t.Fatal(out.Err)
	}
	meta := func(name string) api.Meta { return api.Meta{Name: name, Tenant: api.DefaultTenant} }
	if out := put(c, fsm.Volumes.Put, api.Volume{Meta: meta("data"), Pool: "ceph", SizeBytes: api.GiB, Node: "node1", Format: api.FormatRaw}); out.Err != nil {
		t.Fatal(out.Err)
	}
	made := *fsm.Volumes.Get(c.f.Read(), "default/data")
	c.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindVolume, OfID: made.ID, Node: "node1", Epoch: epoch, Pool: "ceph", State: api.ReplicaReady, SizeBytes: api.GiB}))
	if out := put(c, fsm.Volumes.Put, api.Volume{Meta: meta("clone"), Pool: "ceph", Source: "data", Clone: api.CloneLinked}); out.Err != nil {
		t.Error(out.Err)
	}
	// A snapshot of it stays its own.
	v := vm("web")
	v.Power, v.Disks = api.PowerOff, []api.Disk{{Name: "root", Volume: "data"}}
	if out := put(c, fsm.VMs.Put, v); out.Err != nil {
		t.Fatal(out.Err)
	}
	c.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: fsm.VMs.Get(c.f.Read(), "default/web").ID, Node: "node1", Epoch: epoch}))
	c.do(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "t1", Verb: api.TaskSnapshot, Kind: api.KindVM, Object: "default/web", Args: []byte(`{"name":"s"}`)}))
	if out := put(c, fsm.Volumes.Put, api.Volume{Meta: meta("another"), Pool: "ceph", Source: "data", Clone: api.CloneLinked}); out.Err != nil {
		t.Error(out.Err)
	}
}

// TestDisksInCephAreSnapshotAndBecomeImages: with memory, which stays on its node
// and is lost with it.
func TestDisksInCephAreSnapshotAndBecomeImages(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	epoch := c.live()
	if out := put(c, fsm.Pools.Put, ceph(nil)); out.Err != nil {
		t.Fatal(out.Err)
	}
	v := vm("web")
	v.Disks = []api.Disk{{Name: "root", Pool: "ceph", SizeBytes: api.GiB}}
	if out := put(c, fsm.VMs.Put, v); out.Err != nil {
		t.Fatal(out.Err)
	}
	c.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: fsm.VMs.Get(c.f.Read(), "default/web").ID, Node: "node1", Epoch: epoch}))
	snapshot := func(task, args string) fsm.Outcome {
		return c.propose(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: task, Verb: api.TaskSnapshot, Kind: api.KindVM, Object: "default/web", Args: []byte(args)}))
	}
	for task, args := range map[string]string{"t1": `{"name":"s"}`, "t3": `{"name":"with","memory":true}`, "t4": `{"name":"scheduled","memory":true,"slot":"2026-01-01T00:00:00Z"}`} {
		if out := snapshot(task, args); out.Err != nil {
			t.Errorf("%s: %v", args, out.Err)
		}
	}
	for s := range fsm.Snapshots.All(c.f.Read()) {
		if s.Memory != (s.OwnName() != "s") || len(s.Disks) != 1 {
			t.Errorf("the snapshot is %+v", s)
		}
	}
	if now := fmt.Sprint(fsm.MigrationObstacles(c.f.Read(), fsm.VMs.Get(c.f.Read(), "default/web"))); strings.Contains(now, "snapshot") || !fsm.SnapshotsBesideDisks(c.f.Read(), fsm.VMs.Get(c.f.Read(), "default/web")) {
		t.Errorf("what keeps the VM where it is: %s", now)
	}
	v = *fsm.VMs.Get(c.f.Read(), "default/web")
	v.Power = api.PowerOff
	if out := put(c, fsm.VMs.Put, v); out.Err != nil {
		t.Fatal(out.Err)
	}
	out := c.propose(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "t2", Verb: api.TaskTemplate, Kind: api.KindVM, Object: "default/web", Args: []byte(`{"image":"i","disk":"root"}`)}))
	if out.Err != nil {
		t.Errorf("a template: %v", out.Err)
	}
	c.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node1", Epoch: epoch}))
	for s := range fsm.Snapshots.All(c.f.Read()) {
		if s.Memory || strings.Contains(s.Reason, "lost with node node1") != (s.OwnName() != "s") {
			t.Errorf("after its node was lost the snapshot is %+v", s)
		}
	}
}
