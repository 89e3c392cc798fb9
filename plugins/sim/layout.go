package sim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vm/lib/machinetype"
	"github.com/debvisor/debvisor/plugins"
)

// hardware is what a running guest has. Its Spec has the addresses that it was started or updated with.
func (r *record) hardware() api.GuestHardware {
	if !api.Supports(r.Spec.Hypervisor, api.CapDeviceIdentity) {
		return api.GuestHardware{}
	}
	layout := layoutOf(r.Spec)
	former := maps.Clone(layout.Addresses)
	for from := range r.Renamed {
		delete(layout.Addresses, api.LayoutDisk+from)
	}
	for from, to := range r.Renamed {
		layout.Addresses[api.LayoutDisk+to] = former[api.LayoutDisk+from]
	}
	return api.GuestHardware{GenerationID: r.Spec.GenerationID, Layout: layout,
		MachineVersion: cmp.Or(machinetype.Version(r.Spec.Machine, r.MachineType), r.Spec.MachineVersion, newestMachineVersion)}
}

// keepIdentity leaves an updated guest its addresses, machine version and generation ID. wanted has the new names of its disks.
func (r *record) keepIdentity(now *plugins.DomainSpec, have, wanted plugins.DomainSpec, wait func(string, ...any)) {
	if now.GenerationID != have.GenerationID {
		wait("generation_id: changed; applied at the next start")
	}
	now.NICs = slices.Clone(now.NICs)
	for i, nic := range now.NICs {
		at := slices.IndexFunc(have.NICs, func(n plugins.NICSpec) bool { return n.MAC == nic.MAC })
		if at >= 0 && have.NICs[at].PhysicalSlot != nic.PhysicalSlot {
			wait("nics.%s.physical_slot: changed; applied at the next start", nic.MAC)
			now.NICs[i].PhysicalSlot = have.NICs[at].PhysicalSlot
		}
	}
	now.GenerationID = have.GenerationID
	now.KeptMachineVersion = have.KeptMachineVersion
	now.SharedMachineVersion = have.SharedMachineVersion
	now.Layout = layoutOf(have)
	r.Renamed = map[string]string{}
	for _, d := range now.Disks {
		for _, named := range wanted.Disks {
			if named.Source.Path == d.Source.Path && named.Name != d.Name {
				r.Renamed[d.Name] = named.Name
			}
		}
	}
}

// device is a disk, drive or NIC.
type device struct{ prefix, name, bus string }

func (d device) address(n int) string {
	if d.bus == "virtio" {
		return fmt.Sprintf("pci %02x:00.0", n+1)
	}
	return fmt.Sprintf("%s 0:0:0:%d", d.bus, n)
}

func devicesOf(spec plugins.DomainSpec) (all []device) {
	for _, n := range spec.NICs {
		all = append(all, device{api.LayoutNIC, n.MAC, "virtio"})
	}
	for _, d := range spec.Disks {
		all = append(all, device{api.LayoutDisk, d.Name, cmp.Or(d.Bus, "virtio")})
	}
	for _, c := range spec.CDROMs {
		all = append(all, device{api.LayoutCDROM, c.Name, cmp.Or(c.Bus, "sata")})
	}
	return all
}

// layoutOf leaves devices the addresses that the spec has for them. Another one gets the first free address behind its predecessor.
func layoutOf(spec plugins.DomainSpec) api.DeviceLayout {
	layout := api.DeviceLayout{Machine: cmp.Or(spec.Machine, api.MachineQ35), Addresses: map[string]string{}}
	devices := devicesOf(spec)
	for _, d := range devices {
		bus, _, _ := strings.Cut(d.address(0), " ")
		if kept := spec.Layout.Addresses[d.prefix+d.name]; spec.Layout.Machine == layout.Machine && strings.HasPrefix(kept, bus) {
			layout.Addresses[d.prefix+d.name] = kept
		}
	}
	last := map[string]int{}
	for _, d := range devices {
		key := d.prefix + d.name
		n := last[d.prefix+d.bus]
		if kept := layout.Addresses[key]; kept != "" {
			last[d.prefix+d.bus] = max(n, d.position(kept))
			continue
		}
		taken := slices.Collect(maps.Values(layout.Addresses))
		for slices.Contains(taken, d.address(n)) {
			n++
		}
		layout.Addresses[key] = d.address(n)
	}
	return layout
}

// position is the inverse of address; 0 for an address that a real hypervisor chose.
func (d device) position(address string) int {
	const positions = 128
	for n := range positions {
		if d.address(n) == address {
			return n
		}
	}
	return 0
}
