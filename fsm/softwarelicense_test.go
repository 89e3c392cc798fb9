package fsm_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func windows() map[string]string { return map[string]string{"os": "windows"} }

// newCounted has a license for 16 cores, which web uses on node1. Both nodes have 2 sockets of 6 cores.
func newCounted(t *testing.T, class string, l api.SoftwareLicense) bin {
	t.Helper()
	t.Parallel()
	b := newBin(t, class, func(web *api.VM) { web.Labels = windows() })
	l.Name, l.VMs, l.Metric, l.Owned, l.MinPerSocket, l.MinPerHost = "windows", windows(), api.PerHostCore, 16, 8, 16
	b.must(put(b.cluster, fsm.SoftwareLicenses.Put, l))
	for _, node := range []string{"node1", "node2"} {
		b.reportHardware(node, api.NodeHardware{Sockets: 2, Cores: 12})
	}
	return b
}

// assignTo creates a VM without disks, unless it exists, and assigns it to a node.
func (b bin) assignTo(name, node string, labels map[string]string, ha string) fsm.Outcome {
	if v := vm(name); b.vm(name) == nil {
		v.Labels, v.Disks, v.HA = labels, nil, ha
		b.must(put(b.cluster, fsm.VMs.Put, v))
	}
	in := fsm.Assignment{VM: b.vm(name).ID, Node: node, Epoch: b.epochs[node]}
	if i := fsm.Instances.Get(b.f.Read(), in.VM); i != nil {
		in.Gen = i.Gen
	}
	return b.propose(fsm.AssignInstance.Entry(in))
}

func TestHostsCountTheirCoresWithMinima(t *testing.T) {
	b := newCounted(t, "", api.SoftwareLicense{})
	counts := map[api.NodeHardware]int{{Sockets: 2, Cores: 12}: 16, {Sockets: 4, Cores: 16}: 32, {Sockets: 1, Cores: 20}: 20}
	for hardware, want := range counts {
		b.reportHardware("node1", hardware)
		view := b.f.Read()
		l := fsm.SoftwareLicenses.Get(view, "windows")
		if got := fsm.LicenseUnits(view, l, fsm.LicenseLoads(view, l, b.now)); got != want {
			t.Errorf("%+v counts %d, want %d", hardware, got, want)
		}
	}
}

func TestTwoAssignmentsCannotBothTakeTheLastCores(t *testing.T) {
	b := newCounted(t, "", api.SoftwareLicense{})
	b.must(b.edit("web", func(web *api.VM) { web.Labels = nil }))
	b.must(b.assignTo("one", "node2", windows(), ""))
	b.refused(b.assignTo("two", "node1", windows(), ""), "would need 32 units")
	b.must(b.assignTo("two", "node2", nil, ""))
	b.refused(b.edit("web", func(web *api.VM) { web.Labels = windows() }), "would need 32 units")
}

func TestAMigrationNeedsALicenseUnlessItFreesItsHost(t *testing.T) {
	b := newCounted(t, "", api.SoftwareLicense{})
	b.must(b.assignTo("db", "node1", windows(), ""))
	id := b.vm("db").ID
	gen := fsm.Instances.Get(b.f.Read(), id).Gen
	b.do(fsm.ReportInstance.Entry(fsm.InstanceReport{VM: id, Gen: gen, Node: "node1", Epoch: b.epochs["node1"], State: api.InstanceRunning}))
	b.do(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "t1", Verb: api.TaskMigrate, Kind: api.KindVM, Object: "default/db"}))
	b.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: "t1", Node: "node1", Epoch: b.epochs["node1"], Decision: &api.Decision{Node: "node2"}}))
	begin := fsm.BeginMigration.Entry(fsm.MigrationBegin{VM: id, Gen: gen, Node: "node1", Epoch: b.epochs["node1"], To: "node2",
		ToEpoch: b.epochs["node2"], Task: "t1"})
	b.refused(b.propose(begin), "would need 32 units")
	b.must(b.edit("web", func(web *api.VM) { web.Labels = nil }))
	b.do(begin)
	b.refused(b.assignTo("late", "node1", windows(), ""), "would need 32 units")
}

func TestOnlyAStrictLicenseRefusesAFailover(t *testing.T) {
	t.Parallel()
	for _, enforce := range []string{api.EnforcePlacement, api.EnforceStrict} {
		t.Run(enforce, func(t *testing.T) {
			b := newCounted(t, api.HostClassB, api.SoftwareLicense{Enforce: enforce})
			b.must(b.assignTo("db", "node1", windows(), api.HALease))
			b.expire(1) // web stays on node1
			if out := b.assignTo("db", "node2", nil, ""); (out.Err != nil) != (enforce == api.EnforceStrict) {
				t.Errorf("got %v", out.Err)
			}
		})
	}
}

func TestAHostCountsUntilReassignAfterHasPassed(t *testing.T) {
	b := newCounted(t, "", api.SoftwareLicense{ReassignAfter: time.Hour})
	b.must(b.remove(api.KindVM, "default/web"))
	b.now = b.now.Add(time.Hour - time.Second)
	b.refused(b.assignTo("db", "node2", windows(), ""), "would need 32 units")
	b.now = b.now.Add(time.Second)
	b.must(b.assignTo("db", "node2", nil, ""))
	b.must(b.edit("db", func(db *api.VM) { db.Labels = nil }))
	if got := fmt.Sprint(fsm.HeldNodes(b.f.Read(), fsm.SoftwareLicenses.Get(b.f.Read(), "windows"), b.now)); got != "[node2]" {
		t.Errorf("held after relabelling: %s", got)
	}
}

func TestEditsOfOneApplyCountTogether(t *testing.T) {
	b := newCounted(t, "", api.SoftwareLicense{})
	var all fsm.Operations
	for _, name := range []string{"one", "two"} {
		b.must(b.assignTo(name, "node2", nil, ""))
		v := *b.vm(name)
		v.Labels = windows()
		e, _ := fsm.VMs.Put(&v)
		all.Operations = append(all.Operations, fsm.Operation{Op: e.Op, Body: e.Body})
	}
	b.refused(b.propose(fsm.ApplyMany.Entry(all)), "would need 32 units")
}
