package libvirt

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

var _ plugins.Updater = (*Hypervisor)(nil)

// How long an update waits for a guest to change its memory before it lets
// the guest go on by itself.
const (
	balloonWait  = 2 * time.Second
	balloonEvery = 50 * time.Millisecond
)

// Update implements plugins.Updater. It compares what libvirt shows of the
// guest with what a new start would define, device by device, so being killed
// anywhere and called again leads to the same guest. The mark is written last.
func (h *Hypervisor) Update(ctx context.Context, spec plugins.DomainSpec) error {
	if err := checkSpec(spec, h.config.ClusterID); err != nil {
		return err
	}
	if err := h.checkHypervisor(spec); err != nil {
		return err
	}
	return h.exclusive(ctx, spec.ID, func(ctx context.Context) error {
		c, err := h.connect(ctx)
		if err != nil {
			return err
		}
		f, err := h.look(ctx, c, spec.ID)
		switch {
		case err != nil:
			return err
		case f == nil:
			return api.Errorf(api.CodeNotFound, "no such domain").On(api.KindVM, spec.Name)
		case !f.executing():
			return api.Errorf(api.CodeConflict, "the VM is not running").On(api.KindVM, spec.Name).Do("start it")
		case f.inTransition:
			return errInTransition(f)
		case f.mark.Gen != spec.Gen:
			return api.Errorf(api.CodeConflict, "the domain is running with generation %d, not %d", f.mark.Gen, spec.Gen).On(api.KindVM, spec.Name)
		}
		if err := checkFiles(spec); err != nil {
			return err
		}
		if err := h.lendKeys(ctx, c, sourcesOf(spec)...); err != nil {
			return err
		}
		// An adopted guest may have its disks open as another user.
		if err := h.grantAccess(ctx, c, slices.DeleteFunc(sourcesOf(spec), f.xml.uses)...); err != nil {
			return err
		}
		spec.Name = f.xml.Name // a new name waits for the next start
		newNames := f.xml.renamedDisks(spec.Disks)
		var renamed []string
		spec.Disks, renamed = plugins.KeepDiskNames(spec.Disks, f.xml.diskNames())
		m, err := h.machine(ctx, c, spec)
		if err != nil {
			return err
		}
		m.started = f.mark.startedAt()
		if spec.Guarded = f.mark.Guarded; spec.Guarded { // from its start to its end
			m.monitor = h.Reach(spec.ID, spec.Gen).Monitor
		}
		u := &update{h: h, c: c, f: f, spec: spec, machine: m, renamed: newNames, changed: map[string]bool{}}
		u.want = u.build(api.DeviceLayout{}) // so only a NIC with a pci_slot or a physical_slot has an address
		u.noteGeneration()
		for _, text := range renamed {
			u.wait(pendingEdit{Text: text})
		}
		return u.run(ctx)
	})
}

// update is one call of Update.
type update struct {
	h       *Hypervisor
	c       *conn
	f       *found // as it is; read again after devices changed
	spec    plugins.DomainSpec
	want    *domainXML
	pending []pendingEdit
	changed map[string]bool // disks that were plugged in by this call
	machine machine
	renamed []renamedDisk
}

// build is the definition of the spec with another layout.
func (u *update) build(layout api.DeviceLayout) *domainXML {
	spec := u.spec
	spec.Layout = layout
	return buildDomain(spec, u.machine)
}

func (u *update) run(ctx context.Context) error {
	for _, step := range u.steps() {
		if err := ctx.Err(); err != nil {
			return err
		}
		// A call that was begun is waited for: the lock must cover what it does.
		if err := step(context.WithoutCancel(ctx)); err != nil {
			return err
		}
	}
	if err := u.h.read(ctx, u.c, u.f); err != nil {
		return err
	}
	if u.f.mark == nil {
		return api.Errorf(api.CodeConflict, "the domain lost debvisor's metadata during the update").On(api.KindVM, u.spec.Name)
	}
	definition := u.build(u.f.xml.layout())
	definition.keepDriveNames(u.f.xml)
	text, err := definition.encode()
	if err != nil {
		return err
	}
	mark, err := u.newMark()
	if err != nil {
		return err
	}
	err = u.c.call(context.WithoutCancel(ctx), func(l *libvirt.Libvirt) error {
		if !u.h.isXen() {
			if _, err := l.DomainDefineXMLFlags(text, 0); err != nil {
				return err
			}
		}
		return l.DomainSetMetadata(u.f.handle, int32(libvirt.DomainMetadataElement), libvirt.OptString{mark},
			libvirt.OptString{"debvisor"}, libvirt.OptString{markName().Space}, u.h.impact())
	})
	if err != nil {
		return err
	}
	u.h.config.Logger.Info("VM updated", "id", u.spec.ID, "name", u.spec.Name, "revision", u.spec.SpecRevision, "pending", len(u.pending))
	return nil
}

// attempt makes one change. What libvirt or the guest refuses waits, and the
// update goes on; only a connection that broke ends it.
func (u *update) attempt(ctx context.Context, field, what string, change func(*libvirt.Libvirt) error) (done bool, err error) {
	err = u.c.call(ctx, change)
	if err == nil {
		return true, nil
	}
	if !u.c.alive() {
		return false, err
	}
	u.h.config.Logger.Warn("cannot apply a change to a running VM yet", "id", u.spec.ID, "field", field, "error", err)
	u.wait(pendingEdit{Text: fmt.Sprintf("%s: %s failed on the running VM (%v); it is retried, and applied at the next start otherwise", field,
		what, err), Retry: true})
	return false, nil
}

func (u *update) wait(p pendingEdit) {
	if len(u.pending) < api.PendingMax {
		p.Text = api.CleanText(p.Text, api.TextLengthMax)
		u.pending = append(u.pending, p)
	}
}

func (u *update) waitStart(field, format string, args ...any) {
	u.wait(pendingEdit{Text: field + ": " + fmt.Sprintf(format, args...) + "; applied at the next start"})
}

// newMark is the mark of the guest as it is now.
func (u *update) newMark() (string, error) {
	live, m := u.f.xml, *u.want.Metadata.Mark
	m.Wanted = wanted{CPUs: live.essentials().CPUs, MemoryKiB: inKiB(u.spec.MemoryBytes)} // CPUs that could not come wait
	if m.Wanted.MemoryKiB > live.Memory.kib() {
		m.Wanted.MemoryKiB = live.essentials().MemoryKiB
	}
	for _, disk := range u.want.Devices.Disks {
		if at := live.byAlias(disk.alias()); at != nil && isDisk(&disk) && at.path() == disk.path() {
			m.Wanted.Disks = append(m.Wanted.Disks, wantedDisk{Dev: at.Target.Dev, Path: at.path(), Format: disk.Driver.Type})
		}
	}
	for _, nic := range u.want.Devices.Interfaces {
		if at := live.byMAC(nic.mac()); at != nil && sameNIC(at, &nic) {
			m.Wanted.NICs = append(m.Wanted.NICs, wantedNIC{MAC: nic.mac(), Bridge: nic.Source.Bridge})
		}
	}
	m.Hash, m.Pending, m.Fixed, m.Adopted, m.Others = m.Wanted.hash(), u.pending, nil, u.f.mark.Adopted, u.f.mark.Others
	for _, p := range u.f.mark.Pending {
		if p.Start && len(m.Pending) < api.PendingMax {
			m.Pending = append(m.Pending, p)
		}
	}
	m.Tuned = u.f.mark.Tuned
	m.GenerationID = u.f.mark.GenerationID
	m.Renamed = u.renamed
	m.Fixed = u.lasting(&m)
	return m.element()
}

// lasting is what stays of the properties that the guest was started with. It
// adds to the mark's pending edits those that are asked for otherwise now.
func (u *update) lasting(m *mark) []fixed {
	now := fixedOf(u.spec)
	// The mark of a guest that an older release started lacks these.
	started := slices.Concat(u.f.mark.Fixed, []fixed{
		{Field: "secure_boot", Value: api.Off}, {Field: "os", Value: api.OSLinux},
		{Field: "nested_virtualization", Value: "false"}, {Field: "hardware_version", Value: plugins.HardwareVersionText(0)},
		{Field: "ovf_properties", Value: "changed"}, {Field: "smbios", Value: "changed"},
		{Field: "machine_version", Value: "the newest"}, {Field: "scsi_controller", Value: api.SCSIVirtio},
	})
	var out []fixed
	for _, want := range now {
		i := slices.IndexFunc(started, func(f fixed) bool { return f.Field == want.Field })
		if i < 0 || u.changed[want.Field] {
			out = append(out, want)
			continue
		}
		was := started[i]
		out = append(out, was)
		if was == want || len(m.Pending) >= api.PendingMax {
			continue
		}
		m.Pending = append(m.Pending, pendingEdit{Text: api.CleanText(plugins.Lasting(want).Waits(plugins.Lasting(was)), api.TextLengthMax)})
	}
	return out
}

// changeMemory plugs memory in where the guest needs more than it was started
// with, moves the balloon, and gives the guest a moment to follow.
func (u *update) changeMemory(ctx context.Context) error {
	want := inKiB(u.spec.MemoryBytes)
	if want > u.f.xml.Memory.kib() {
		if done, err := u.plugMemory(ctx, want); !done || err != nil {
			return err
		}
	}
	if sameMemory(want, u.f.xml.essentials().MemoryKiB) {
		return nil
	}
	done, err := u.attempt(ctx, "memory_bytes", api.FormatSize(want*api.KiB), func(l *libvirt.Libvirt) error {
		return l.DomainSetMemoryFlags(u.f.handle, uint64(want), uint32(u.h.impact()))
	})
	if !done || err != nil {
		return err
	}
	for deadline := time.Now().Add(balloonWait); time.Now().Before(deadline); {
		if err := u.h.read(ctx, u.c, u.f); err != nil {
			return err
		}
		if u.f.xml.essentials().MemoryKiB == want {
			return nil
		}
		<-time.After(balloonEvery)
	}
	return nil
}
