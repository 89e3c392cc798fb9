package place_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/place"
)

// TestAHostIsGivenUpAfterItsOwnTime: a VM cannot come back before.
func TestAHostIsGivenUpAfterItsOwnTime(t *testing.T) {
	t.Parallel()
	slow := func(n *api.Node) { n.HostClass, n.Failover.Expiry = api.HostClassB, 20*time.Second }
	in := input(node("n1", slow), node("n2", func(n *api.Node) { n.HostClass = api.HostClassB }), node("n3"))
	in.Guards = map[string]string{}
	for _, host := range []string{"n1", "n2"} {
		v := vm("on-"+host, func(v *api.VM) { v.HA = api.HALease })
		v.ID, v.MemoryBytes = v.Name, api.GiB
		in.VMs, in.Guards[v.ID] = append(in.VMs, place.Placed{VM: v, Node: host}), api.HALease
	}
	fates := place.New(in).Fates([]string{"n1", "n2"}, false, place.Pace{Notice: 9 * time.Second, Start: time.Second, PerNode: 4})
	want := map[string]time.Duration{"n1": 20 * time.Second, "n2": 9 * time.Second}
	for _, f := range fates {
		if !f.Survives || f.Notice != want[f.From] || f.After != f.Notice+time.Second {
			t.Errorf("got %+v, want it back a second after %s", f, want[f.From])
		}
	}
	if len(fates) != 2 {
		t.Errorf("got %d fates", len(fates))
	}
}

// TestFatesTellWhatStaysBehind: a TPM follows a VM whose host is lost only if the cluster has a copy.
func TestFatesTellWhatStaysBehind(t *testing.T) {
	t.Parallel()
	in := input(node("n1", func(n *api.Node) { n.HostClass = api.HostClassB }), node("n2", func(n *api.Node) { n.Hypervisor.TPM = true }))
	in.Guards = map[string]string{}
	in.Firmware = map[string]bool{"saved": true}
	for _, name := range []string{"plain", "sealed", "saved"} {
		v := vm(name, func(v *api.VM) { v.HA, v.TPM = api.HALease, name != "plain" })
		v.ID, v.MemoryBytes = name, api.GiB
		in.VMs, in.Guards[v.ID] = append(in.VMs, place.Placed{VM: v, Node: "n1"}), api.HALease
	}
	fates := place.New(in).Fates([]string{"n1"}, false, place.Pace{Start: time.Second, PerNode: 4})
	for _, f := range fates {
		if !f.Survives || strings.Contains(f.Reason, "without its TPM state (stored on n1)") != (f.VM == "default/sealed") {
			t.Errorf("got %+v", f)
		}
	}
	if len(fates) != 3 {
		t.Errorf("got %d fates", len(fates))
	}
}

// TestFatesTellWhoComesBackAndWhyOthersDoNot loses a host with one VM of each
// sort.
func TestFatesTellWhoComesBackAndWhyOthersDoNot(t *testing.T) {
	t.Parallel()
	in := input(node("n1", func(n *api.Node) { n.HostClass = api.HostClassB }), node("n2"), node("n3"))
	in.Volumes["default/data"] = &api.Volume{Meta: api.Meta{Name: "data", Tenant: "default"}, Pool: "local", SizeBytes: api.GiB}
	in.Replicas = []*api.Replica{{Kind: api.KindVolume, Of: "default/data", Node: "n1", Pool: "local", State: api.ReplicaReady}}
	in.Guards = map[string]string{}
	add := func(name, guard string, change func(*api.VM)) {
		v := vm(name, change)
		v.ID, v.MemoryBytes = name, api.GiB
		in.VMs, in.Guards[v.ID] = append(in.VMs, place.Placed{VM: v, Node: "n1"}), guard
	}
	lease := func(priority int, group string) func(*api.VM) {
		return func(v *api.VM) { v.HA, v.Priority, v.Group = api.HALease, priority, group }
	}
	add("web", api.HALease, lease(1, "shop"))
	add("db", api.HALease, lease(2, "shop"))
	add("plain", "", func(*api.VM) {})
	add("older", "", lease(0, ""))
	add("bound", api.HALease, func(v *api.VM) { v.HA, v.Disks = api.HALease, []api.Disk{{Name: "data", Volume: "data"}} })
	add("held", "", func(v *api.VM) { v.HA, v.Disks = api.HAStorage, []api.Disk{{Name: "data", Volume: "data"}} })
	add("disc", "", func(v *api.VM) { v.HA = api.HAStorage })
	add("off", "", func(v *api.VM) { v.Power = api.PowerOff })
	c := place.New(in)
	pace := place.Pace{Notice: 9 * time.Second, Start: time.Second, PerNode: 4}
	got := map[string]api.Fate{}
	for _, f := range c.Fates([]string{"n1", "n1", "n9"}, false, pace) {
		got[strings.TrimPrefix(f.VM, "default/")] = f
	}
	for name, want := range map[string]struct {
		order  int
		after  time.Duration
		reason string
	}{
		"db": {1, 10 * time.Second, "fewest VMs"}, "web": {2, 11 * time.Second, "fewest VMs"}, "plain": {reason: "the VM stays down"},
		"older": {reason: "without HA protection; restart it"}, "bound": {reason: "lack a local volume"},
		"held": {reason: "its disk data is in pool local, which does not support storage fencing"},
		"disc": {reason: "it has no writable disk"},
	} {
		f := got[name]
		if f.Survives != (want.order > 0) || f.Order != want.order || f.After != want.after || f.From != "n1" || !strings.Contains(f.Reason, want.reason) {
			t.Errorf("%s: got %+v, want %+v", name, f, want)
		}
	}
	if len(got) != 7 {
		t.Errorf("got %d VMs, want those that are to run", len(got))
	}
	in.Config.FailoverOff = "the switches are replaced"
	for _, f := range place.New(in).Fates([]string{"n1"}, false, pace) {
		if f.Survives || !strings.Contains(f.Reason, in.Config.FailoverOff) {
			t.Errorf("while failover is off: got %+v", f)
		}
	}
	confirmed := c.Fates([]string{"n1"}, true, pace)
	if up := confirmed[4]; !up.Survives || confirmed[5].Survives {
		t.Errorf("once the machine is confirmed to be off: got %+v", confirmed)
	}
}

func TestAMigratingVMHasNoFateOnItsTarget(t *testing.T) {
	t.Parallel()
	fenced := func(n *api.Node) { n.HostClass = api.HostClassB }
	in := input(node("n1", fenced), node("n2", fenced))
	v := vm("web", func(v *api.VM) { v.HA = api.HALease })
	v.ID = v.Name
	in.Guards = map[string]string{v.ID: api.HALease}
	in.VMs = []place.Placed{{VM: v, Node: "n1"}}
	in.Arriving = []place.Placed{{VM: v, Node: "n2"}}
	c := place.New(in)
	if fates := c.Fates([]string{"n2"}, false, place.Pace{PerNode: 1}); len(fates) > 0 || c.Protection().VMs != 1 {
		t.Errorf("got %+v and %+v", fates, c.Protection())
	}
}
