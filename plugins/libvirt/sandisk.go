package libvirt

import (
	"context"
	"slices"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/plugins"
)

// The first versions with discard_no_unref.
const (
	noUnrefLibvirtSince = 9_005_000
	noUnrefQEMUSince    = 8_001_000
)

// noUnrefPaths lists the SAN volumes among the sources, if this node can keep their discarded clusters allocated. Otherwise QEMU
// leaves gaps that it does not fill again, and the image outgrows its logical volume.
func noUnrefPaths(ctx context.Context, c *conn, sources []plugins.Source) (paths []string, _ error) {
	for _, source := range sources {
		if source.SAN() {
			paths = append(paths, source.Path)
		}
	}
	if len(paths) == 0 {
		return nil, nil
	}
	var library, qemu uint64
	err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		library, err = l.ConnectGetLibVersion()
		if err != nil {
			return err
		}
		qemu, err = l.ConnectGetVersion()
		return err
	})
	if err != nil || library < noUnrefLibvirtSince || qemu < noUnrefQEMUSince {
		return nil, err
	}
	return paths, nil
}

// setNoUnref also removes the attribute, because a definition may come from a newer node, or from before a move to another pool.
func setNoUnref(disks []*element, paths []string) (changed bool) {
	for _, disk := range disks {
		driver := disk.child("driver")
		want := ""
		if slices.Contains(paths, pathOf(disk)) && driver.value("discard") == "unmap" && disk.child("readonly") == nil {
			want = "on"
		}
		if driver.value("discard_no_unref") != want {
			driver.setAttr("discard_no_unref", want)
			changed = true
		}
	}
	return changed
}

// skipSnapshotDiscards keeps QEMU from sending the array one UNMAP for each place that a deleted snapshot frees. The guest's I/O
// would wait for all of them. libvirt has no setting for this, so the images are reopened; a failure only costs that time.
func (h *Hypervisor) skipSnapshotDiscards(ctx context.Context, m *monitor, f *found, spec plugins.SnapshotSpec, open map[string]*block) {
	for _, disk := range f.xml.Devices.Disks {
		node := open[disk.Source.path()]
		onSAN := func(d plugins.DiskSpec) bool { return d.Source.SAN() && disk.Source.is(d.Source) }
		if node == nil || node.ReadOnly || disk.Driver == nil || !slices.ContainsFunc(spec.Disks, onSAN) {
			continue
		}
		options := reopenOptions(node.Name, disk.Driver)
		options["pass-discard-snapshot"] = false
		if err := m.ask(ctx, "blockdev-reopen", object{"options": []object{options}}, nil); err != nil {
			h.config.Logger.Warn("the deletion of a snapshot may stall its VM", "id", spec.DomainID, "disk", disk.Target.Dev, "error", err)
		}
	}
}
