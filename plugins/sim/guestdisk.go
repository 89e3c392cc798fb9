package sim

import "context"

// ReadGuestDisk fills p with the beginning of the first disk of a running guest, or with zeros if it has no disk. A simulated
// guest runs no programs, so this is the only way to ask what is installed in it.
func (h *Hypervisor) ReadGuestDisk(ctx context.Context, id string, p []byte) error {
	clear(p)
	var path string
	err := h.onGuest(ctx, id, func(_ *domain, r *record) error {
		if len(r.Spec.Disks) > 0 {
			path = r.Spec.Disks[0].Source.Path
		}
		return nil
	})
	if err != nil || path == "" {
		return err
	}
	current, file, err := contentAt(path, "")
	if err != nil {
		return err
	}
	disk, err := openBytes(file, current.Data)
	if err != nil {
		return err
	}
	defer disk.close()
	return disk.read(p, 0)
}
