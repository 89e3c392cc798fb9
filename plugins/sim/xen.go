package sim

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// dom0Share is the part of the memory, one in this many, that a simulated Xen node keeps for dom0.
const dom0Share = 16

// playHypervisor adapts a probe to Config.Hypervisor.
func (h *Hypervisor) playHypervisor(p plugins.Probe) plugins.Probe {
	played := h.config.Hypervisor
	if played == "" {
		return p
	}
	p.Info.Acceleration = played
	p.Info.TPM = api.Supports(played, api.CapTPM)
	p.Info.SecureBoot = api.Supports(played, api.CapSecureBoot)
	p.Capacity.ReservedBytes = p.Capacity.MemoryBytes / dom0Share
	p.CPUModels = nil
	return p
}

// need refuses a capability that the played hypervisor lacks.
func (h *Hypervisor) need(c api.Capability) error {
	if err := api.Unsupported(h.config.Hypervisor, c); err != nil {
		return err
	}
	return nil
}

// checkHypervisor refuses a guest that the played hypervisor cannot run.
func (h *Hypervisor) checkHypervisor(spec plugins.DomainSpec) error {
	if played := cmp.Or(h.config.Hypervisor, api.HypervisorKVM); cmp.Or(spec.Hypervisor, api.HypervisorKVM) != played {
		return api.Invalid("hypervisor", "is %s, but this node runs %s", api.HypervisorTitle(spec.Hypervisor), api.HypervisorTitle(played))
	}
	if spec.Guarded {
		return h.need(api.CapLease)
	}
	return nil
}

// checkLiveSnapshot refuses to snapshot the files of a running guest if the played hypervisor cannot. r may be nil.
func (h *Hypervisor) checkLiveSnapshot(r *record, disks []plugins.DiskSpec) error {
	err := h.need(api.CapLiveFileSnapshot)
	if err == nil || r == nil || !r.executing() || !slices.ContainsFunc(disks, playsWritableFile) {
		return nil
	}
	return err
}

func playsWritableFile(disk plugins.DiskSpec) bool {
	if disk.ReadOnly {
		return false
	}
	root, err := os.OpenRoot(filepath.Dir(filepath.Dir(disk.Source.Path)))
	if err != nil {
		return true
	}
	defer func() { _ = root.Close() }()
	v, err := readVolume(root, filepath.Base(disk.Source.Path))
	return err != nil || !v.Block
}

func playsBlockPool(pool plugins.PoolSpec) bool {
	return pool.LVM != nil || pool.ZFS != nil || pool.RBD != nil
}

// keepHardware leaves a guest without hot-plug the vCPUs, disks and interfaces of its start.
func (r *record) keepHardware(now *plugins.DomainSpec, before *record, wait func(string, ...any)) {
	const later = "%s: applied at the next start"
	have := before.Spec
	if now.CPUs != have.CPUs {
		wait(later, "cpus")
	}
	if cmp.Or(now.XenMode, api.XenHVM) != cmp.Or(have.XenMode, api.XenHVM) {
		wait(later, "xen_mode")
	}
	if !slices.EqualFunc(now.NICs, have.NICs, func(a, b plugins.NICSpec) bool { return a.MAC == b.MAC }) {
		wait(later, "nics")
		now.NICs = have.NICs
	}
	open := slices.Concat(have.Disks, before.Held)
	var kept []plugins.DiskSpec
	for _, d := range open {
		if hasSource(now.Disks, d.Source) {
			kept = append(kept, d)
			continue
		}
		wait(later, "disks."+d.Name)
		r.Held = append(r.Held, d)
	}
	for _, d := range now.Disks {
		if !hasSource(open, d.Source) {
			wait(later, "disks."+d.Name)
		}
	}
	now.CPUs = have.CPUs
	now.XenMode = have.XenMode
	now.Disks = kept
}

func hasSource(disks []plugins.DiskSpec, source plugins.Source) bool {
	return slices.ContainsFunc(disks, func(d plugins.DiskSpec) bool { return d.Source == source })
}
