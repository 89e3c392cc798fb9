package hostdisk

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

const typeZFS = "6A898CC3-1DD2-11B2-99A6-080020736631"

// poolJob returns the owner and the layout of a pool's disks. A retry needs the same pool and the same disks.
func poolJob(pool *api.Pool, serials []string) (owner string, layout []Part) {
	kind := TypeLVM
	if pool.ZFS != nil {
		kind = typeZFS
	} else if len(serials) > 1 {
		kind = TypeRAID
	}
	return fmt.Sprintf("%s %q", pool.ID, slices.Sorted(slices.Values(serials))), []Part{{Name: pool.ID, Type: kind}}
}

// groupOf returns the name of a pool's volume group or ZFS pool; empty: it has neither.
func groupOf(pool *api.Pool) string {
	switch {
	case pool.LVM != nil:
		return pool.LVM.VolumeGroup
	case pool.SAN != nil:
		return pool.SAN.VolumeGroup
	case pool.ZFS != nil:
		name, _, _ := strings.Cut(pool.ZFS.Dataset, "/")
		return name
	}
	return ""
}

// Holds reports whether a disk has the volume group or ZFS pool of a pool, or a partition that SetUpPool has created for it.
func (d Disk) Holds(pool *api.Pool) bool {
	return slices.Contains(d.Labels, pool.ID) || slices.Contains(d.Labels, groupOf(pool))
}

// addLabels also finds volume groups that are inactive, and ZFS pools that are exported.
func (h Host) addLabels(ctx context.Context, disks []Disk) (err error) {
	var groups map[string]string
	if installed("lvm") {
		groups, err = h.volumeGroups(ctx)
	}
	if err != nil && len(groups) == 0 { // pvs also fails if only one group is damaged
		return err
	}
	for i := range disks {
		for _, s := range disks[i].tree.stack() {
			labels := []string{s.PartLabel, groups[s.Path], groups[s.Name]}
			if s.FSType == "zfs_member" {
				labels = append(labels, s.Label)
			}
			disks[i].Labels = append(disks[i].Labels, slices.DeleteFunc(labels, func(label string) bool { return label == "" })...)
		}
	}
	return nil
}

func installed(program string) bool {
	_, err := exec.LookPath(program)
	return err == nil
}

// CheckPool returns the error with which SetUpPool would refuse disks from List.
func (h Host) CheckPool(ctx context.Context, pool *api.Pool, disks []Disk) error {
	var serials []string
	for _, d := range disks {
		serials = append(serials, d.Serial)
	}
	owner, layout := poolJob(pool, serials)
	for _, d := range disks {
		if err := d.Accepts(owner, layout); err != nil {
			return err
		}
	}
	needs := [][2]string{{"lvm", "lvm2"}, {"thin_check", "thin-provisioning-tools"}}
	list := []string{"lvm", "vgs", "--foreign", "--shared", "--noheadings", "--options", "vg_name"}
	if pool.ZFS != nil {
		needs = [][2]string{{"zpool", "zfsutils-linux"}}
		list = []string{"zpool", "list", "-H", "-o", "name"}
	} else if len(disks) > 1 {
		needs = append(needs, [2]string{"mdadm", "mdadm"})
	}
	for _, need := range needs {
		if !installed(need[0]) {
			return api.Errorf(api.CodeConflict, "%s is not installed", need[0]).Do("run on the host: apt install %s", need[1])
		}
	}
	names, err := h.run(ctx, list[0], list[1:]...)
	if err != nil {
		return err
	}
	anyBlank := slices.ContainsFunc(disks, func(d Disk) bool { return d.Use == Blank })
	if anyBlank && slices.Contains(strings.Fields(names), groupOf(pool)) {
		return PoolExists(pool)
	}
	return nil
}

// PoolExists is the refusal to set a pool up twice on one host.
func PoolExists(pool *api.Pool) error {
	return api.Errorf(api.CodeConflict, "%s already exists on this host, and a setup neither enlarges nor mirrors it", groupOf(pool)).
		Do("choose another name for a new pool")
}

// SetUpPool creates the thin pool or the dataset of a stored pool on one disk, or on a mirror of two. Call CheckPool first.
func (h Host) SetUpPool(ctx context.Context, pool *api.Pool, serials []string) error {
	owner, layout := poolJob(pool, serials)
	var members []string
	for _, serial := range serials {
		parts, err := h.Partition(ctx, serial, owner, layout)
		if err != nil {
			return err
		}
		members = append(members, parts[0])
	}
	if pool.ZFS != nil {
		return h.createDataset(ctx, pool, members)
	}
	// The suffix keeps the name free of the array of an abandoned attempt.
	device, err := h.Mirror(ctx, fmt.Sprintf("%.23s-%.4s", pool.Name, derive(owner)), owner, MetadataDefault, members)
	if err != nil {
		return err
	}
	if err := h.CreateVolumeGroup(ctx, pool.LVM.VolumeGroup, device); err != nil {
		return err
	}
	return h.CreateThinPool(ctx, pool.LVM.VolumeGroup, pool.LVM.ThinPool)
}

func (h Host) createDataset(ctx context.Context, pool *api.Pool, partitions []string) error {
	name := groupOf(pool)
	if _, err := h.run(ctx, "zpool", "list", name); err != nil {
		if err := h.createZPool(ctx, name, partitions); err != nil {
			return err
		}
	}
	_, err := h.run(ctx, "zfs", "create", "-p", pool.ZFS.Dataset)
	return err
}

// createZPool imports the pool of an earlier attempt, if that has become valid.
func (h Host) createZPool(ctx context.Context, name string, partitions []string) error {
	used, err := nonBlank(partitions)
	if err != nil {
		return err
	}
	members, err := h.lsblk(ctx, partitions...)
	if err != nil {
		return err
	}
	create := []string{"create", "-m", "none", "-o", "ashift=12", "-O", "compression=lz4", name}
	if len(members) > 1 {
		create = append(create, "mirror")
	}
	load := []string{"import"}
	for _, member := range members {
		stable := "/dev/disk/by-partuuid/" + member.PartUUID // ZFS remembers the path for the next boot
		create = append(create, stable)
		load = append(load, "-d", stable)
	}
	if len(used) == 0 {
		create = slices.Insert(create, 1, "-f") // for disks of different sizes; without it, zpool overwrites no valid pool
	} else if _, err := h.run(ctx, "zpool", append(load, name)...); err == nil {
		return nil
	}
	_, err = h.run(ctx, "zpool", create...)
	return err
}
