package libvirt

import (
	"context"
	"encoding/xml"
	"fmt"
	"slices"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
)

func (x *diskXML) alias() string {
	if x.Alias == nil {
		return ""
	}
	return x.Alias.Name
}

func (x *diskXML) path() string { return x.Source.path() }

// byAlias is the drive of an alias, or nil.
func (d *domainXML) byAlias(alias string) *diskXML {
	for i := range d.Devices.Disks {
		if x := &d.Devices.Disks[i]; alias != "" && x.alias() == alias {
			return x
		}
	}
	return nil
}

// bootAlias is that of the disk that the guest has booted from.
func (d *domainXML) bootAlias() string {
	var first *diskXML
	for i := range d.Devices.Disks {
		if x := &d.Devices.Disks[i]; x.Device == "disk" && x.Boot != nil && (first == nil || x.Boot.Order < first.Boot.Order) {
			first = x
		}
	}
	if first == nil && d.OS.Kernel != "" {
		for i := range d.Devices.Disks {
			if x := &d.Devices.Disks[i]; x.Device == "disk" && x.alias() != "" {
				return x.alias()
			}
		}
	}
	if first == nil {
		return ""
	}
	return first.alias()
}

// mine are the aliases that this package gives to disks.
func isDisk(x *diskXML) bool {
	return x.Device == "disk" && len(x.alias()) > len(diskAlias("")) && x.alias()[:len(diskAlias(""))] == diskAlias("")
}

func fieldOf(x *diskXML) string { return "disks." + x.alias()[len(diskAlias("")):] }

// removeDisks takes the disks from the guest that the spec no longer has, or
// has with another source. Those that others plugged in are left: they show as
// drift.
func (u *update) removeDisks(ctx context.Context) error {
	boot := u.f.xml.bootAlias()
	for i := range u.f.xml.Devices.Disks {
		x := &u.f.xml.Devices.Disks[i]
		if !isDisk(x) {
			continue
		}
		if want := u.want.byAlias(x.alias()); want != nil && want.path() == x.path() {
			continue
		}
		field := fieldOf(x)
		switch {
		case x.alias() == boot:
			u.wait(pendingEdit{Text: field + ": the boot disk cannot be detached from a running VM; applied at the next start", Alias: x.alias()})
			continue
		case u.f.xml.coldPlugged(x) != "":
			u.wait(pendingEdit{Text: field + ": " + u.f.xml.coldPlugged(x) + " does not support hot-unplug; applied at the next start",
				Alias: x.alias()})
			continue
		}
		text, err := xml.Marshal(struct {
			XMLName xml.Name `xml:"disk"`
			diskXML
		}{diskXML: *x})
		if err != nil {
			return fmt.Errorf("encode disk: %w", err)
		}
		done, err := u.attempt(ctx, field, "detaching", func(l *libvirt.Libvirt) error {
			return l.DomainDetachDeviceFlags(u.f.handle, string(text), uint32(libvirt.DomainDeviceModifyLive))
		})
		if err != nil {
			return err
		}
		if !done {
			u.pending[len(u.pending)-1].Alias = x.alias()
		}
	}
	before := u.f.xml
	if err := u.h.read(ctx, u.c, u.f); err != nil {
		return err
	}
	// libvirt waits some seconds for the guest; one that boots is deaf longer.
	for i := range before.Devices.Disks {
		x := &before.Devices.Disks[i]
		if !isDisk(x) || u.f.xml.byAlias(x.alias()) == nil || u.holds(x.alias()) {
			continue
		}
		if want := u.want.byAlias(x.alias()); want == nil || want.path() != x.path() {
			u.wait(pendingEdit{Text: fieldOf(x) + ": waiting for the guest to release it", Alias: x.alias(), Retry: true})
		}
	}
	return nil
}

func (u *update) holds(alias string) bool {
	return slices.ContainsFunc(u.pending, func(p pendingEdit) bool { return p.Alias == alias })
}

// diskNames has the names of our disks, by the path of their source.
func (d *domainXML) diskNames() map[string]string {
	names := map[string]string{}
	for i := range d.Devices.Disks {
		if x := &d.Devices.Disks[i]; isDisk(x) {
			names[x.path()] = x.alias()[len(diskAlias("")):]
		}
	}
	return names
}

// addDisks plugs in the disks that the guest lacks.
func (u *update) addDisks(ctx context.Context) error {
	for i := range u.want.Devices.Disks {
		x := u.want.Devices.Disks[i]
		if !isDisk(&x) || u.f.xml.byAlias(x.alias()) != nil {
			continue
		}
		field := fieldOf(&x)
		switch {
		case u.spec.OpensNoDisk:
			u.waitStart(field, "storage fencing does not allow hot-plug")
			continue
		case u.want.coldPlugged(&x) != "":
			u.waitStart(field, "%s does not support hot-plug", u.want.coldPlugged(&x))
			continue
		}
		x.Boot = nil // an order is for the start
		x.Target.Dev = u.f.xml.freeDev(x.Target.Bus)
		x.Address = nil
		if !u.placeHotPlugged(x.asDevice()) {
			u.waitStart(field, "bus %s has no free slot", x.Target.Bus)
			continue
		}
		driver := *x.Driver // the definition for the next start may have other threads
		x.Driver = &driver
		driver.IOThread = 0
		if u.f.tuned() && u.f.xml.IOThreads > 0 && x.Target.Bus == "virtio" {
			driver.IOThread = u.f.xml.leastUsedIOThread()
		}
		noUnref, err := noUnrefPaths(ctx, u.c, sourcesOf(u.spec))
		if err != nil {
			return err
		}
		done, err := u.attempt(ctx, field, "attaching", func(l *libvirt.Libvirt) error { return u.attachDisk(l, x, noUnref) })
		if err != nil {
			return err
		}
		if done {
			u.changed[field] = true
			u.f.xml.Devices.Disks = append(u.f.xml.Devices.Disks, x)
		}
	}
	return nil
}

func (u *update) attachDisk(l *libvirt.Libvirt, x diskXML, noUnref []string) error {
	attach := func(text string) error {
		return l.DomainAttachDeviceFlags(u.f.handle, text, uint32(libvirt.DomainDeviceModifyLive))
	}
	disk, err := elementOf("disk", x)
	if err != nil {
		return err
	}
	setNoUnref([]*element{disk}, noUnref)
	avoidDirectWrites([]*element{disk}, sourcesOf(u.spec), needsPageCache)
	if u.f.tuned() {
		return u.h.openDisks(u.f.xml, disk, sourcesOf(u.spec), attach)
	}
	text, err := disk.encode()
	if err != nil {
		return err
	}
	return attach(text)
}

// freeDev is a name for a new drive on a bus.
func (d *domainXML) freeDev(bus string) string {
	prefix := "vd"
	if bus == "scsi" {
		prefix = "sd"
	}
	n := 0
	for slices.ContainsFunc(d.Devices.Disks, func(o diskXML) bool { return o.Target.Dev == devName(prefix, n) }) {
		n++
	}
	return devName(prefix, n)
}

// limitDisks sets the limits of the disks that the guest has.
func (u *update) limitDisks(ctx context.Context) error {
	for i := range u.want.Devices.Disks {
		want := &u.want.Devices.Disks[i]
		have := u.f.xml.byAlias(want.alias())
		if !isDisk(want) || have == nil || have.path() != want.path() {
			continue
		}
		limits := ioTuneXML{}
		if want.IOTune != nil {
			limits = *want.IOTune
		}
		if have.IOTune != nil && *have.IOTune == limits || have.IOTune == nil && limits == (ioTuneXML{}) {
			continue
		}
		var params []libvirt.TypedParam
		for _, p := range []struct {
			name  string
			value int64
		}{
			{"read_bytes_sec", limits.ReadBytes}, {"write_bytes_sec", limits.WriteBytes},
			{"read_iops_sec", limits.ReadIOPS}, {"write_iops_sec", limits.WriteIOPS},
		} {
			params = append(params, libvirt.TypedParam{Field: p.name, Value: *libvirt.NewTypedParamValueUllong(uint64(p.value))})
		}
		_, err := u.attempt(ctx, fieldOf(want), "changing the I/O limits", func(l *libvirt.Libvirt) error {
			return l.DomainSetBlockIOTune(u.f.handle, have.Target.Dev, params, uint32(libvirt.DomainAffectLive))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// changeDiscs puts discs into drives and takes them out. A drive itself comes
// and goes at a start.
func (u *update) changeDiscs(ctx context.Context) error {
	for i := range u.f.xml.Devices.Disks {
		x := &u.f.xml.Devices.Disks[i]
		if name, ours := cdromName(x); ours && u.want.byAlias(x.alias()) == nil {
			u.waitStart("cdroms."+name, "the drive is removed")
			if x.path() == "" {
				continue
			}
			if err := u.putDisc(ctx, *x, diskXML{Type: "file"}, name); err != nil { // its image may be deleted from now on
				return err
			}
		}
	}
	for i := range u.want.Devices.Disks {
		want := &u.want.Devices.Disks[i]
		name, ours := cdromName(want)
		if !ours {
			continue
		}
		have := u.f.xml.byAlias(want.alias())
		switch {
		case have == nil:
			u.waitStart("cdroms."+name, "the drive is added")
		case have.path() != want.path():
			if err := u.putDisc(ctx, *have, *want, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// cdromName is the name of a drive of the VM; the seed's has none.
func cdromName(x *diskXML) (string, bool) {
	prefix := cdromAlias("")
	if a := x.alias(); x.Device == "cdrom" && len(a) > len(prefix) && a[:len(prefix)] == prefix {
		return a[len(prefix):], true
	}
	return "", false
}

// putDisc makes the drive hold what disc has for a source.
func (u *update) putDisc(ctx context.Context, drive, disc diskXML, name string) error {
	drive.Type, drive.Source = disc.Type, disc.Source
	drive.Driver = &diskDriverXML{Name: "qemu", Type: api.FormatRaw}
	text, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"disk"`
		diskXML
	}{diskXML: drive})
	if err != nil {
		return fmt.Errorf("encode drive: %w", err)
	}
	_, err = u.attempt(ctx, "cdroms."+name, "changing the ISO", func(l *libvirt.Libvirt) error {
		if u.h.isXen() {
			return l.DomainUpdateDeviceFlags(u.f.handle, string(text), libvirt.DomainDeviceModifyFlags(u.h.impact()))
		}
		// By force: a guest that locked its drive cannot keep a disc.
		return l.DomainUpdateDeviceFlags(u.f.handle, string(text), libvirt.DomainDeviceModifyLive|libvirt.DomainDeviceModifyForce)
	})
	return err
}
