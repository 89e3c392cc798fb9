package fsmtest

import (
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func forwardMakers() map[string]func(*Generator) fsm.Entry {
	m := map[string]func(*Generator) fsm.Entry{}
	edited(m, fsm.Forwards, (*Generator).forward)
	put := m[api.KindForward+".put"]
	m[api.KindForward+".put"] = func(g *Generator) fsm.Entry {
		if o, table := g.forwardPrerequisite(); o != nil {
			if e, err := table.PutObject(o); err == nil {
				return e
			}
		}
		return put(g)
	}
	return m
}

// forwardPrerequisite returns the next object that a forward needs; nil if there is none.
func (g *Generator) forwardPrerequisite() (api.Object, fsm.AnyTable) {
	config := fsm.Configs.Get(g.view, api.ConfigName)
	meta := api.Meta{Tenant: api.DefaultTenant, Name: "forwarded"}
	switch {
	case config == nil || g.view.ClusterVersion() < fsm.Forwards.Since() || g.chance(8):
	case config.ForwardPorts == "":
		ranged := *config
		ranged.FloatingRanges = []string{"192.0.2.10-192.0.2.99", "2001:db8::50"}
		ranged.ForwardPorts = "20000-29999"
		ranged.APIAddress = pick(g, "", "192.0.2.9", "192.0.2.51")
		ranged.DNSNodes = []string{"n1"}
		return &ranged, fsm.Configs
	case len(g.natVMs()) > 0:
	case fsm.Networks.Get(g.view, api.Key(meta.Tenant, meta.Name)) == nil:
		return &api.Network{Meta: meta, Driver: api.NetworkNAT, Subnets: []string{"10.99.0.0/24", "fd99::/64"}}, fsm.Networks
	default:
		return &api.VM{Meta: meta, CPUs: 1, MemoryBytes: 128 * api.MiB, NICs: []api.NIC{{Network: meta.Name}}}, fsm.VMs
	}
	return nil, nil
}

func (g *Generator) natVMs() (vms []*api.VM) {
	for vm := range fsm.VMs.All(g.view) {
		if len(fsm.ForwardTargets(g.view, &api.Forward{}, vm)) > 0 {
			vms = append(vms, vm)
		}
	}
	return vms
}

func (g *Generator) forward() api.Forward {
	f := api.Forward{Meta: g.meta("fwd", 3), VM: "none", Description: g.text(),
		Address: pick(g, "", "", "192.0.2.50", "192.0.2.50", "192.0.2.51", "2001:db8::50"),
		Ports:   pick(g, nil, []string{"tcp/20022:22"}, []string{"udp/20000-20010", "tcp/20443"}),
		From:    pick(g, nil, []string{"198.51.100.0/24"})}
	if g.view.ClusterVersion() >= fsm.Version7 && g.chance(3) {
		f.Address, f.Ports = api.ForwardAuto, nil
		if g.chance(2) {
			f.Address, f.Ports = "", []string{"tcp/auto:22"}
		}
	}
	if vms := g.natVMs(); len(vms) > 0 {
		vm := pick(g, vms...)
		f.Tenant = vm.Tenant
		f.VM = vm.Name
	}
	return f
}

// checkForwards finds an address with two users, and a forward that names another VM than its own.
func checkForwards(view *fsm.View) error {
	taken := map[string]bool{fsm.Settings(view).APIAddress: true}
	for f := range fsm.Forwards.All(view) {
		if f.Address != "" && taken[f.Address] {
			return fmt.Errorf("address %s is used twice", f.Address)
		}
		taken[f.Address] = true
		if fsm.ForwardedVM(view, f) != fsm.VMs.Get(view, api.Key(f.Tenant, f.VM)) {
			return fmt.Errorf("forward %s names vm %q, which does not have the ID %s", f.Name, f.VM, f.VMID)
		}
	}
	return nil
}
