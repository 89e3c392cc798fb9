package fsm_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// newDedicated gives both nodes three cores with two threads, and one huge page of 1 GiB. The VM web is from version 1.
func newDedicated(t *testing.T) bin {
	t.Parallel()
	b := newBin(t, "", nil)
	for n := 1; n <= 2; n++ {
		name := fmt.Sprint("node", n)
		b.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID(n), PrevEpoch: b.epochs[name], Address: "127.0.0.1:7443", ClusterVersion: 3}))
		b.epochs[name]++
	}
	b.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: 3}))
	numa := api.NUMANode{MemoryBytes: 16 * api.GiB, Pages1GiB: 1,
		Cores: []api.CPUCore{{CPUs: []int{0, 3}}, {CPUs: []int{1, 4}}, {CPUs: []int{2, 5}}}}
	for node, epoch := range b.epochs {
		b.do(fsm.ReportNode.Entry(fsm.NodeReport{Node: node, Epoch: epoch, Capacity: api.Capacity{CPUs: 6, MemoryBytes: numa.MemoryBytes},
			Resources: api.NodeResources{NUMANodes: []api.NUMANode{numa}, AddressBits: 39}}))
	}
	return b
}

func (b bin) putPinned(name string, cpus int) {
	b.must(put(b.cluster, fsm.VMs.Put, api.VM{Meta: named(name), CPUs: cpus, MemoryBytes: api.GiB, DedicatedCPUs: true}))
}

func TestACoreHasOneVM(t *testing.T) {
	b := newDedicated(t)
	for i, want := range [][]int{{1, 4}, {2, 5}} {
		name := fmt.Sprint("vm", i)
		b.putPinned(name, 1)
		b.must(b.assignTo(name, "node1", nil, ""))
		if got := fsm.Instances.Get(b.f.Read(), b.vm(name).ID).Dedicated; !slices.Equal(got.CPUs, want) {
			t.Errorf("%s has %+v", name, got)
		}
	}
	b.refused(b.edit("vm0", func(v *api.VM) { v.DedicatedCPUs = false }), "only while the VM is stopped")
	b.must(b.remove(api.KindVM, "default/vm0")) // its guest still runs
	b.putPinned("next", 1)
	b.refused(b.assignTo("next", "node1", nil, ""), "0 free")
	b.expire(1)
	b.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node1", Epoch: b.epochs["node1"]}))
	b.must(b.assignTo("vm1", "node2", nil, ""))
	if got := fsm.DedicatedClaims(b.f.Read(), "node2", ""); len(got) != 1 || got[0].CPUs[0] != 1 {
		t.Errorf("after the failover: %+v", got)
	}
}

func TestAMigrationClaimsCPUsOnItsTarget(t *testing.T) {
	b := newDedicated(t)
	b.putPinned("db", 4)
	b.putPinned("next", 1)
	b.must(b.assignTo("db", "node1", nil, ""))
	i := fsm.Instances.Get(b.f.Read(), b.vm("db").ID)
	from := b.epochs["node1"]
	to := b.epochs["node2"]
	b.do(fsm.ReportInstance.Entry(fsm.InstanceReport{VM: i.Name, Gen: i.Gen, Node: "node1", Epoch: from, State: api.InstanceRunning}))
	b.do(taskOnDB("go", api.TaskMigrate, `{}`))
	b.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: "go", Node: "node1", Epoch: from}))
	b.do(fsm.BeginMigration.Entry(fsm.MigrationBegin{VM: i.Name, Gen: i.Gen, Node: "node1", Epoch: from, To: "node2", ToEpoch: to,
		Task: "go"}))
	b.refused(b.assignTo("next", "node1", nil, ""), "0 free")
	b.refused(b.assignTo("next", "node2", nil, ""), "0 free")
	b.do(fsm.CommitMigration.Entry(fsm.MigrationCommit{VM: i.Name, Gen: i.Gen, Node: "node1", Epoch: from, To: "node2", ToEpoch: to}))
	b.refused(b.assignTo("next", "node2", nil, ""), "0 free")
	b.must(b.assignTo("next", "node1", nil, ""))
}

func TestAVMThatNoNodeCanRunIsRefused(t *testing.T) {
	b := newDedicated(t)
	for field, v := range map[string]api.VM{
		"dedicated_cpus":        {DedicatedCPUs: true, CPUsMax: 5},
		"huge_pages":            {HugePages: api.HugePages1GiB},
		"nested_virtualization": {NestedVirtualization: true},
		"memory_max_bytes":      {MemoryMax: api.TiB, MemoryGrowth: api.GrowthHotplug},
	} {
		v.Meta = named("large")
		v.CPUs = 1
		v.MemoryBytes = 2 * api.GiB
		if err := put(b.cluster, fsm.VMs.Put, v).Err; err == nil || err.Code != api.CodeLimit || err.Field != field {
			t.Errorf("%s: %v", field, err)
		}
	}
}
