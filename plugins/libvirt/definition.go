package libvirt

import (
	"context"
	"slices"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/plugins"
)

// readDefinition returns the persistent definition, which libvirt shows once the guest has ended. It includes the pending edits, so
// on QEMU it has its own mark.
func readDefinition(ctx context.Context, c *conn, handle libvirt.Domain) (*domainXML, error) {
	text, err := definition(ctx, c, handle, libvirt.DomainXMLInactive)
	if err != nil {
		return nil, err
	}
	return decodeDomain(text)
}

// keepDriveNames gives the disks of a new definition the names that they have in the running guest. After a pivot or an external
// snapshot, libvirt updates only the drive of the definition that has the same name and source.
func (d *domainXML) keepDriveNames(live *domainXML) {
	drives := d.Devices.Disks
	for i := range drives {
		x := &drives[i]
		running := live.byAlias(x.alias())
		if !isDisk(x) || running == nil || running.Target.Bus != x.Target.Bus {
			continue
		}
		holder := slices.IndexFunc(drives, func(other diskXML) bool { return other.Target.Dev == running.Target.Dev })
		if holder >= 0 {
			drives[holder].Target.Dev = x.Target.Dev
		}
		x.Target.Dev = running.Target.Dev
	}
	m := d.Metadata.Mark
	m.Wanted = d.essentials()
	m.Hash = m.Wanted.hash()
}

// recordMove records a pivot in the definition and the marks of a running guest, so that it is neither a drift nor a redirect.
func (h *Hypervisor) recordMove(ctx context.Context, c *conn, f *found, from, to plugins.Source) error {
	if !h.isXen() {
		defined, err := readDefinition(ctx, c, f.handle)
		if err != nil {
			return err
		}
		if defined.uses(from) { // e.g. an adopted guest has the same file by another path, so libvirt has not replaced it
			if err := redefineDisk(ctx, c, f.handle, from, to); err != nil {
				return err
			}
		}
		if m := defined.markOf(h.config.ClusterID); m != nil {
			if err := markDisks(ctx, c, f.handle, m, m.movedDisks(from, to), libvirt.DomainAffectConfig); err != nil {
				return err
			}
		}
	}
	return markDisks(ctx, c, f.handle, f.mark, f.mark.movedDisks(from, to), h.impact())
}

func redefineDisk(ctx context.Context, c *conn, handle libvirt.Domain, from, to plugins.Source) error {
	text, err := definition(ctx, c, handle, libvirt.DomainXMLInactive|libvirt.DomainXMLSecure)
	if err != nil {
		return err
	}
	text, err = replaceSource(text, from, to)
	if err != nil {
		return err
	}
	return c.call(ctx, func(l *libvirt.Libvirt) error {
		_, err := l.DomainDefineXMLFlags(text, 0)
		return err
	})
}

// replaceSource changes one disk in the text of a definition.
func replaceSource(text string, from, to plugins.Source) (string, error) {
	typed, err := decodeDomain(text)
	if err != nil {
		return "", err
	}
	root, err := parseElement(text)
	if err != nil {
		return "", err
	}
	drives := slices.DeleteFunc(slices.Clone(root.child("devices").Children), func(e *element) bool { return e.XMLName.Local != "disk" })
	for i, x := range typed.Devices.Disks {
		if !x.Source.is(from) {
			continue
		}
		x.Type, x.Source = sourceXML(to)
		x.Driver = &diskDriverXML{Name: "qemu", Type: to.Format}
		moved, err := elementOf("disk", x)
		if err != nil {
			return "", err
		}
		*drives[i] = *moved
	}
	return root.encode()
}

func (m *mark) movedDisks(from, to plugins.Source) []wantedDisk {
	disks := slices.Clone(m.Wanted.Disks)
	for i := range disks {
		if disks[i].Path == from.Path {
			disks[i].Path = to.Path
			disks[i].Format = to.Format
		}
	}
	return disks
}

// markDisks replaces a mark with one that wants these disks.
func markDisks(ctx context.Context, c *conn, handle libvirt.Domain, old *mark, disks []wantedDisk,
	impact libvirt.DomainModificationImpact) error {
	if slices.Equal(old.Wanted.Disks, disks) {
		return nil
	}
	m := *old
	m.Wanted.Disks = disks
	m.Hash = m.Wanted.hash()
	return setMark(ctx, c, handle, &m, impact)
}

func setMark(ctx context.Context, c *conn, handle libvirt.Domain, m *mark, impact libvirt.DomainModificationImpact) error {
	text, err := m.element()
	if err != nil {
		return err
	}
	return c.call(context.WithoutCancel(ctx), func(l *libvirt.Libvirt) error {
		return l.DomainSetMetadata(handle, int32(libvirt.DomainMetadataElement), libvirt.OptString{text}, libvirt.OptString{"debvisor"},
			libvirt.OptString{markName().Space}, impact)
	})
}

func (m *mark) wants(path string) bool {
	return path != "" && slices.ContainsFunc(m.Wanted.Disks, func(d wantedDisk) bool { return d.Path == path })
}

// outdates reports whether a definition missed a move under release 1.2.0, which gave it the mark of the running guest all the same.
// It then has the former volume of an adopted disk, or numbers its drives differently from that mark.
func (m *mark) outdates(defined *domainXML) bool {
	for _, adopted := range m.Adopted {
		if !m.wants(adopted.Path) && defined.uses(plugins.Source{Path: adopted.Path}) {
			return true
		}
	}
	have := defined.essentials().Disks
	for _, want := range m.Wanted.Disks {
		if slices.ContainsFunc(have, func(d wantedDisk) bool { return d.Path == want.Path && d.Dev != want.Dev }) {
			return true
		}
	}
	return hasOtherDrive(have, m.Wanted.Disks) && hasOtherDrive(m.Wanted.Disks, have)
}

// hasOtherDrive reports whether one of these disks has a name that none of those has.
func hasOtherDrive(these, those []wantedDisk) bool {
	return slices.ContainsFunc(these, func(this wantedDisk) bool {
		return !slices.ContainsFunc(those, func(that wantedDisk) bool { return that.Dev == this.Dev })
	})
}
