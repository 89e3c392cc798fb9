package place

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

// upgraded is crowded with guests that use the newer QEMU and the CPU features of node a. Node b equals a until it is changed.
func upgraded(change func(b *api.Node)) (Input, *api.VM) {
	in, vm := crowded("EPYC", cpuOf("AMD", "EPYC"))
	for _, n := range in.Nodes {
		n.MachineTypes = []string{"pc-q35-10.0", "pc-q35-7.2"}
		n.CPUFeatures = []string{"aes", "ibpb"}
	}
	for _, i := range in.Instances {
		i.MachineType = "pc-q35-10.0"
		i.CPUFeatures = []string{"arch-capabilities", "ibpb"}
	}
	change(in.Nodes[1])
	return in, vm
}

func olderQEMU(n *api.Node) { n.MachineTypes = []string{"pc-q35-7.2"} }

func TestEveryLiveMoveChecksTheHardwareOfTheGuest(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*api.Node)
		reason string // empty: the guest moves
	}{
		"equal":          {func(*api.Node) {}, ""},
		"unreported":     {func(n *api.Node) { n.MachineTypes = nil }, ""},
		"unused feature": {func(n *api.Node) { n.CPUFeatures = []string{"ibpb"} }, ""},
		"older QEMU":     {olderQEMU, "pc-q35-10.0"},
		"older CPU":      {cpuOf("AMD"), "EPYC"},
		"old microcode":  {func(n *api.Node) { n.CPUFeatures = []string{"aes"} }, "ibpb"},
		"AppArmor":       {func(n *api.Node) { n.MigrationBlocker = "AppArmor" }, "AppArmor"},
	} {
		in, vm := upgraded(c.change)
		moves := c.reason == ""
		for _, to := range []string{"", "b"} {
			d := New(in).DecideMove(vm, Move{From: "a", To: to, CPUModel: "EPYC"}, time.Time{})
			if (d.Node == "b") != moves || !strings.Contains(strings.Join(d.Candidates[0].Reasons, ";"), c.reason) {
				t.Errorf("%s: a migration to %q: %+v", name, to, d)
			}
		}
		if b := New(in).Balance(time.Time{}, 1); (len(b.Moves) > 0) != moves {
			t.Errorf("%s: a rebalance: %+v", name, b)
		}
		if nodes := New(in).OptionalTargets(vm); (len(nodes) > 0) != moves {
			t.Errorf("%s: automatic balancing: %v", name, nodes)
		}
		if target := New(in).Compatibility(vm, "a"); target.Fits != moves {
			t.Errorf("%s: the condition: %+v", name, target)
		}
		if fates := New(in).FatesWithout("a", true); !fates[0].Survives {
			t.Errorf("%s: a failover: %+v", name, fates[0])
		}
		vm.Power = api.PowerOff
		if d := New(in).DecideMove(vm, Move{From: "a"}, time.Time{}); d.Node != "b" {
			t.Errorf("%s: a stopped VM: %+v", name, d)
		}
	}
}

func TestCompatibilityIgnoresOutagesAndExcludedNodes(t *testing.T) {
	t.Parallel()
	in, vm := upgraded(func(n *api.Node) { n.Lease = api.NodeFenced })
	if target := New(in).Compatibility(vm, "a"); !target.Fits {
		t.Errorf("with a node that is down: %+v", target)
	}
	in, vm = upgraded(olderQEMU)
	vm.Placement.Node = "a"
	if target := New(in).Compatibility(vm, "a"); target.Node != "" {
		t.Errorf("a pinned VM: %+v", target)
	}
}

func TestAMachineVersionIsPreferredButBlocksNoRecovery(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]func(*api.VM, *api.Instance){
		"set": func(vm *api.VM, _ *api.Instance) { vm.MachineVersion = "10.0" },
		"kept": func(vm *api.VM, i *api.Instance) {
			vm.OS = api.OSWindows
			i.Hardware.MachineVersion = "10.0"
		},
	} {
		in, vm := upgraded(olderQEMU)
		want(vm, in.Instances[vm.ID])
		if d := New(in).Decide(vm, time.Time{}); d.Node != "a" {
			t.Errorf("%s, with both nodes: %+v", name, d)
		}
		if f := New(in).FatesWithout("a", true)[0]; f.To != "b" || !strings.Contains(f.Reason, "pc-q35-10.0") {
			t.Errorf("%s, with only the older node: %+v", name, f)
		}
	}
}
