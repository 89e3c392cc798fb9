package app

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// vmUpgrade is one existing VM in an upgrade.
type vmUpgrade struct {
	*planner
	former, wanted, current *api.VM
	record                  api.AppObject
	merged                  *api.VM
}

// vm returns the VM to store, and describes its disks in next.
func (p *planner) vm(former, wanted, current *api.VM, record api.AppObject, next *api.AppObject) (*api.VM, error) {
	for _, ref := range wanted.SecretRefs() {
		p.note("vm %s receives the value of secret %s", wanted.Name, api.WrittenSecret(ref.Secret))
	}
	next.Disks = map[string]string{}
	for _, d := range wanted.Disks {
		if d.Volume == "" {
			next.Disks[d.Name] = d.Name
		} else {
			next.Volumes = append(next.Volumes, d.Volume)
		}
	}
	if boot := wanted.BootDisk(); boot != nil && boot.Volume == "" {
		next.Boot = boot.Name
	}
	if current == nil {
		for _, name := range imageFields(wanted) {
			p.need(*name)
		}
		return wanted, nil
	}
	if former == nil {
		p.warn("vm %s is from an earlier installation, and is used again with its current size and settings", current.Name)
	}
	u := &vmUpgrade{planner: p, former: cmp.Or(former, wanted), wanted: wanted, current: current, record: record}
	if err := u.mergeSettings(); err != nil {
		return nil, err
	}
	if err := u.mergeNICs(); err != nil {
		return nil, err
	}
	return u.merged, u.mergeDisks(next)
}

func withoutDevices(vm api.VM) *api.VM {
	vm.Disks = nil
	vm.NICs = nil
	vm.Power = ""
	return &vm
}

func (u *vmUpgrade) mergeSettings() (err error) {
	u.merged, err = merge(u.planner, "vm "+u.current.Name, withoutDevices(*u.former), withoutDevices(*u.wanted), withoutDevices(*u.current))
	if err != nil {
		return err
	}
	u.merged.Protected = u.merged.Protected || u.current.Protected
	u.merged.Power = u.current.Power
	if pending := u.installed.Upgrade; pending != nil && slices.Contains(pending.Stopped, u.current.ID) {
		u.merged.Power = api.PowerOn
	}
	if u.record.ID == "" || !bootsAsRecorded(u.view, u.current, u.record) {
		u.merged.CloudInit = u.wanted.CloudInit // that of another version is no edit to keep
	}
	if !same(u.merged.Boot, u.current.Boot) {
		u.shutDown(u.current)
	}
	for _, name := range imageFields(u.merged) {
		if u.declared[*name] != nil {
			u.need(*name)
		}
	}
	return nil
}

// pairNICs returns the position of each interface among the older ones, or -1. It goes by the network, and then by the order.
func pairNICs(nics, older []api.NIC) []int {
	pairs := slices.Repeat([]int{-1}, len(nics))
	for _, anyNetwork := range []bool{false, true} {
		for i := range nics {
			for j := range older {
				if pairs[i] < 0 && !slices.Contains(pairs, j) && (anyNetwork || nics[i].Network == older[j].Network) {
					pairs[i] = j
				}
			}
		}
	}
	return pairs
}

// mergeNICs keeps MACs and addresses, and the interfaces that a user has added.
func (u *vmUpgrade) mergeNICs() error {
	if same(u.former.NICs, u.wanted.NICs) {
		u.merged.NICs = u.current.NICs
		return nil
	}
	u.merged.NICs = slices.Clone(u.wanted.NICs)
	stored := pairNICs(u.former.NICs, u.current.NICs)
	for i, at := range pairNICs(u.wanted.NICs, u.former.NICs) {
		if at < 0 || stored[at] < 0 {
			continue
		}
		current := &u.current.NICs[stored[at]]
		subject := fmt.Sprintf("interface %d of vm %s", stored[at]+1, u.current.Name)
		nic, err := merge(u.planner, subject, &u.former.NICs[at], &u.wanted.NICs[i], current)
		if err != nil {
			return err
		}
		if nic.Network != current.Network {
			nic.Addresses = u.wanted.NICs[i].Addresses
			u.warn("%s moves to network %s, and gets another address", subject, nic.Network)
		}
		u.merged.NICs[i] = *nic
	}
	for i, nic := range u.current.NICs {
		if !slices.Contains(stored, i) {
			u.merged.NICs = append(u.merged.NICs, nic)
		}
	}
	return nil
}

func (p *planner) shutDown(vm *api.VM) {
	if running(p.view, vm) && !slices.Contains(p.stop, vm) {
		p.stop = append(p.stop, vm)
		p.warn("vm %s is shut down for the upgrade", vm.Name)
	}
}
