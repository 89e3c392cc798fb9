package sim

import (
	"context"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

var _ plugins.Updater = (*Hypervisor)(nil)

// Update implements plugins.Updater. A simulated guest can do what one of QEMU
// can: it takes disks and interfaces at once, gives them away once it has
// booted, and takes and gives back CPUs and memory.
func (h *Hypervisor) Update(ctx context.Context, spec plugins.DomainSpec) error {
	if err := h.usable(ctx); err != nil {
		return err
	}
	if err := h.check(spec); err != nil {
		return err
	}
	d := h.acquire(spec.ID, false)
	if d == nil {
		return api.Errorf(api.CodeNotFound, "no such domain").On(api.KindVM, spec.Name)
	}
	defer h.release(d)
	old := d.record.Load()
	switch {
	case old == nil:
		return api.Errorf(api.CodeNotFound, "no such domain").On(api.KindVM, spec.Name)
	case !old.executing():
		return api.Errorf(api.CodeConflict, "the VM is not running").On(api.KindVM, spec.Name).Do("start it")
	case old.Spec.Gen != spec.Gen:
		return api.Errorf(api.CodeConflict, "the domain is running with generation %d, not %d", old.Spec.Gen, spec.Gen).On(api.KindVM, spec.Name)
	}
	return h.save(d, old.updated(spec, old.booted(h.config.BootTime)), "updated")
}

// updated is the record of a guest that was given another spec while it ran.
// Its Spec is what the guest has.
func (r *record) updated(spec plugins.DomainSpec, booted bool) *record {
	out := r.with(r.State, r.Reason)
	have := r.Spec
	out.Pending, out.Held, out.Retry = nil, nil, false
	wait := func(format string, args ...any) {
		if len(out.Pending) < api.PendingMax {
			out.Pending = append(out.Pending, fmt.Sprintf(format, args...))
		}
	}
	redirected := func(d plugins.DiskSpec) bool { return d.Source.Path == r.Redirect.Source }
	if r.Redirect != nil && !slices.ContainsFunc(spec.Disks, redirected) {
		out.Redirect = nil // like libvirt's adapter, even if the guest keeps the drive
	}
	now := spec
	now.Name = have.Name
	if api.Supports(have.Hypervisor, api.CapHotplug) {
		out.keepDisks(&now, r, booted, wait)
	} else {
		out.keepHardware(&now, r, wait)
	}
	out.keepIdentity(&now, have, spec, wait)
	out.keepSize(&now, &have, booted, wait)
	// What lasts is that of the start, and so stays in the record's spec.
	was := plugins.LastingOf(have)
	for _, l := range plugins.LastingOf(spec) {
		if i := slices.IndexFunc(was, func(w plugins.Lasting) bool { return w.Field == l.Field }); i >= 0 && was[i] != l {
			wait("%s", l.Waits(was[i]))
		}
	}
	now.CPUsMax, now.CPU, now.Topology, now.MemoryMaxBytes = have.MostCPUs(), have.CPU, have.Topology, have.MostMemory()
	now.MemoryHotplug, now.Guarded = have.MemoryHotplug, have.Guarded
	now.Machine, now.Firmware, now.TPM, now.NoRNG = have.Machine, have.Firmware, have.TPM, have.NoRNG
	now.SecureBoot, now.Windows, now.Devices = have.SecureBoot, have.Windows, have.Devices
	now.Graphics, now.Video, now.Boot, now.Seed = have.Graphics, have.Video, have.Boot, have.Seed
	now.MachineVersion = have.MachineVersion
	now.SCSIController = have.SCSIController
	now.SMBIOS = have.SMBIOS
	now.OVFProperties = have.OVFProperties
	now.HardwareVersion = have.HardwareVersion
	now.OneSocket = have.OneSocket
	keepDeviceSettings(&now, have, wait)
	now.Layout = layoutOf(now)
	out.Spec = now
	return out
}

// keepDeviceSettings leaves drives and NICs the bus, slot and boot order that they were started with.
func keepDeviceSettings(now *plugins.DomainSpec, have plugins.DomainSpec, wait func(string, ...any)) {
	now.CDROMs = slices.Clone(now.CDROMs)
	for i, drive := range now.CDROMs {
		if at := slices.IndexFunc(have.CDROMs, func(c plugins.CDROMSpec) bool { return c.Name == drive.Name }); at >= 0 {
			now.CDROMs[i].Bus = have.CDROMs[at].Bus
			now.CDROMs[i].BootOrder = have.CDROMs[at].BootOrder
		}
	}
	now.NICs = slices.Clone(now.NICs)
	for i, nic := range now.NICs {
		at := slices.IndexFunc(have.NICs, func(n plugins.NICSpec) bool { return n.MAC == nic.MAC })
		if at < 0 {
			continue
		}
		if nic.PCISlot != 0 && nic.PCISlot != have.NICs[at].PCISlot {
			wait("nics.%s.pci_slot: changed; applied at the next start", nic.MAC)
		}
		now.NICs[i].PCISlot = have.NICs[at].PCISlot
		now.NICs[i].BootOrder = have.NICs[at].BootOrder
	}
}

// keepDisks leaves the guest what it cannot give away now: the disk that it
// booted from, and any disk while it boots. A disk keeps the properties that
// it was plugged in with.
func (r *record) keepDisks(now *plugins.DomainSpec, before *record, booted bool, wait func(string, ...any)) {
	open := append(slices.Clone(before.Spec.Disks), before.Held...)
	names := map[string]string{}
	for _, d := range open {
		names[d.Source.Path] = d.Name
	}
	disks, renamed := plugins.KeepDiskNames(now.Disks, names)
	for _, text := range renamed {
		wait("%s", text)
	}
	if now.OpensNoDisk {
		disks = keepOpen(disks, open, wait)
	}
	for _, d := range open {
		i := slices.IndexFunc(disks, func(n plugins.DiskSpec) bool { return n.Name == d.Name })
		switch {
		case i >= 0 && disks[i].Source == d.Source:
			limits := disks[i].Limits
			disks[i] = d
			disks[i].Limits = limits
			continue
		case d.Name == before.Boot:
			wait("disks.%s: the boot disk cannot be detached from a running VM; applied at the next start", d.Name)
		case !booted:
			wait("disks.%s: waiting for the guest to release it", d.Name)
			r.Retry = true
		default:
			continue
		}
		if i >= 0 {
			disks[i] = d
		}
		r.Held = append(r.Held, d)
	}
	now.Disks = slices.DeleteFunc(disks, func(d plugins.DiskSpec) bool {
		return slices.ContainsFunc(r.Held, func(h plugins.DiskSpec) bool { return h.Name == d.Name })
	})
}

// keepOpen is what a guest that opens no disk has of those that are wanted: each as it has it.
func keepOpen(wanted, open []plugins.DiskSpec, wait func(string, ...any)) []plugins.DiskSpec {
	var out []plugins.DiskSpec
	for _, w := range wanted {
		if !slices.ContainsFunc(open, func(d plugins.DiskSpec) bool { return d.Source == w.Source }) {
			wait("disks.%s: storage fencing does not allow hot-plug; applied at the next start", w.Name)
			continue
		}
		out = append(out, w)
	}
	return out
}

// keepSize leaves the guest the CPUs and the memory that it cannot change now.
// One that boots does not give CPUs back.
func (r *record) keepSize(now, have *plugins.DomainSpec, booted bool, wait func(string, ...any)) {
	switch most := have.MostCPUs(); {
	case now.CPUs > most:
		wait("cpus: %d, the guest has %d of at most %d; applied at the next start", now.CPUs, have.CPUs, most)
		now.CPUs = have.CPUs
	case now.CPUs < have.CPUs && !booted:
		wait("cpus: reducing to %d failed on the running VM (it is booting); it is retried, and applied at the next start otherwise", now.CPUs)
		now.CPUs, r.Retry = have.CPUs, true
	}
	if now.MemoryBytes > have.MostMemory() {
		wait("memory_bytes: %s, the guest has %s; applied at the next start", api.FormatSize(now.MemoryBytes), api.FormatSize(have.MemoryBytes))
		now.MemoryBytes = have.MemoryBytes
	}
}
