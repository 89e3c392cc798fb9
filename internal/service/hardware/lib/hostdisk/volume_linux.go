package hostdisk

import (
	"context"
	"io"
	"os"
	"slices"
	"strings"
)

// Formats of an md superblock.
const (
	MetadataDefault = "1.2"
	MetadataAtEnd   = "1.0" // firmware can read each member as a plain file system
)

// Mirror joins two partitions from Partition in an md RAID 1, and returns its device. For one partition, it returns that one.
// The array assembles as /dev/md/NAME on any host, without an entry in mdadm.conf. The name has at most 28 characters.
func (h Host) Mirror(ctx context.Context, name, owner, metadata string, partitions []string) (string, error) {
	if len(partitions) == 1 {
		return partitions[0], nil
	}
	used, err := nonBlank(partitions)
	if err != nil {
		return "", err
	}
	identity := []string{"/dev/md/" + name, "--run", "--uuid=" + derive(owner, name).String()}
	if len(used) > 0 {
		return h.resumeMirror(ctx, identity, partitions, used)
	}
	options := []string{"--level=1", "--raid-devices=2", "--homehost=any", "--bitmap=internal", "--metadata=" + metadata}
	if metadata != MetadataAtEnd {
		// The array then starts in the cleared area. At the default offset, udev would activate the volumes of a former array.
		options = append(options, "--data-offset=2M")
	}
	if _, err := h.run(ctx, "mdadm", slices.Concat([]string{"--create"}, identity, options, partitions)...); err != nil {
		return "", err
	}
	array, _, err := h.arrayOn(ctx, partitions)
	return array.Path, err
}

func nonBlank(partitions []string) (used []string, _ error) {
	for _, path := range partitions {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		size, err := f.Seek(0, io.SeekEnd)
		zero := false
		if err == nil {
			zero, err = edgesAreZero(f, size)
		}
		_ = f.Close()
		if err != nil {
			return nil, err
		}
		if !zero {
			used = append(used, path)
		}
	}
	return used, nil
}

// resumeMirror never creates the array again, because it may hold data by now.
func (h Host) resumeMirror(ctx context.Context, identity, partitions, used []string) (string, error) {
	array, missing, err := h.arrayOn(ctx, partitions)
	if err != nil {
		return "", err
	}
	if array.Size == 0 {
		if array.Path != "" { // udev waits for another member
			if _, err := h.run(ctx, "mdadm", "--stop", array.Path); err != nil {
				return "", err
			}
		}
		if _, err := h.run(ctx, "mdadm", slices.Concat([]string{"--assemble"}, identity, used)...); err != nil {
			return "", err
		}
		array, missing, err = h.arrayOn(ctx, partitions)
		if err != nil {
			return "", err
		}
	}
	if len(missing) > 0 {
		_, err = h.run(ctx, "mdadm", append([]string{array.Path, "--add"}, missing...)...)
	}
	return array.Path, err
}

// arrayOn returns the array that holds some of the partitions, and the other partitions. An inactive array has no size.
func (h Host) arrayOn(ctx context.Context, partitions []string) (array device, missing []string, _ error) {
	if err := h.settle(ctx); err != nil {
		return array, nil, err
	}
	members, err := h.lsblk(ctx, partitions...)
	for _, member := range members {
		if i := slices.IndexFunc(member.Children, device.isArray); i >= 0 {
			array = member.Children[i]
		} else {
			missing = append(missing, member.Path)
		}
	}
	return array, missing, err
}

// volumeGroups returns the volume group of each physical volume, also of inactive groups and those of other hosts.
func (h Host) volumeGroups(ctx context.Context) (map[string]string, error) {
	output, err := h.run(ctx, "lvm", "pvs", "--foreign", "--shared", "--noheadings", "--options", "pv_name,vg_name")
	return pairs(output), err
}

func pairs(output string) map[string]string {
	found := map[string]string{}
	for line := range strings.Lines(output) {
		if fields := strings.Fields(line); len(fields) == 2 {
			found[fields[0]] = fields[1]
		}
	}
	return found
}

// CreateVolumeGroup creates an LVM volume group on a device from Mirror. LVM refuses a device with a signature, and a name in use.
func (h Host) CreateVolumeGroup(ctx context.Context, name, device string) error {
	groups, err := h.volumeGroups(ctx)
	if err != nil || groups[device] == name {
		return err
	}
	_, err = h.run(ctx, "lvm", "vgcreate", name, device)
	return err
}

// CreateThinPool fills a group from CreateVolumeGroup with a thin pool. It leaves 5% free, so that the metadata can grow. When
// the pool is full, writes fail at once, so guests pause instead of hanging.
func (h Host) CreateThinPool(ctx context.Context, group, name string) error {
	output, err := h.run(ctx, "lvm", "lvs", "--noheadings", "--options", "lv_name,segtype", group)
	if err != nil {
		return err
	}
	volume := group + "/" + name
	found := pairs(output)[name]
	if found == "linear" { // lvcreate was interrupted while it cleared the metadata
		if _, err := h.run(ctx, "lvm", "lvremove", "--yes", volume); err != nil {
			return err
		}
	}
	if found != "thin-pool" {
		if _, err := h.run(ctx, "lvm", "lvcreate", "--yes", "--type", "thin-pool", "--extents", "95%FREE", "--name", name, group); err != nil {
			return err
		}
	}
	if _, err := h.run(ctx, "lvm", "lvchange", "--activate", "y", volume); err != nil {
		return err
	}
	whenFull, err := h.run(ctx, "lvm", "lvs", "--noheadings", "--options", "lv_when_full", volume)
	if err == nil && whenFull != "error" { // lvchange fails if nothing changes
		_, err = h.run(ctx, "lvm", "lvchange", "--errorwhenfull", "y", volume)
	}
	return err
}
