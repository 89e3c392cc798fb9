package hostdisk

import (
	"context"
	"os"
	"path"
	"slices"
)

// Wipe makes a disk blank: it erases the signatures of the disk and of its partitions, but not the data between them. It refuses
// a disk that is Locked. It first stops the idle arrays and logical volumes on the disk, which udev activates at boot.
func (h Host) Wipe(ctx context.Context, serial string) error {
	d, err := h.find(ctx, serial)
	if err != nil {
		return err
	}
	d.inspect()
	if !d.Locked {
		d.lock(d.tree.busy())
	}
	if d.Locked {
		return d.refuse("wipe", d.Reason)
	}
	for _, s := range d.tree.stack() {
		switch {
		case s.Type == "lvm": // unlike vgchange, this works for incomplete groups and duplicate names
			_, err = h.run(ctx, "dmsetup", "remove", "--retry", path.Base(s.Name))
		case s.isArray():
			_, err = h.run(ctx, "mdadm", "--stop", s.Path)
		}
		if err != nil {
			return d.refuse("wipe", err.Error())
		}
	}
	return h.modify(ctx, d, func(f *os.File, d Disk) error {
		// The tables go last, so that a retry still finds the partitions.
		for _, part := range slices.Backward(d.tree.partitions()) {
			if err := zeroEdges(f, part.Start*512, part.Size); err != nil {
				return err
			}
		}
		return zeroEdges(f, 0, d.SizeBytes)
	})
}
