package probe

import (
	"path"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/mounttable"
)

const (
	blockDir  = "sys/class/block"
	zfsPrefix = "zfs:" // distinguishes a ZFS pool from a block device
)

// Use is a pool, a backup store or the node itself, with the place of its data.
type Use struct {
	Kind, Name string

	Mount      mounttable.Entry
	LVM        *api.LVMPool
	ZFS        *api.ZFSPool
	SAN        *api.SANPool
	Interfaces []string // that carry its traffic
}

// mappedDevices has block devices by their names in the device mapper.
func (h *Host) mappedDevices() map[string]string {
	mapped := map[string]string{}
	for _, device := range h.list("sys/block") {
		if name := h.text("sys/block", device, "dm/name"); name != "" {
			mapped[name] = device
		}
	}
	return mapped
}

func (h *Host) addUses(all []api.HardwareComponent, uses []Use, zfsMembers map[string][]string) {
	mapped := h.mappedDevices()
	devices := make([][]string, len(uses))
	for i, use := range uses {
		devices[i] = reach(h.topDevices(use, mapped), func(name string) []string { return h.below(name, zfsMembers) })
	}
	for i := range all {
		c := &all[i]
		device := c.Name
		var interfaces []string
		switch {
		case c.Type == api.ComponentBond:
			interfaces = reach([]string{c.Name}, h.above)
			c.Bridges = slices.DeleteFunc(slices.Clone(interfaces), func(name string) bool {
				return h.text(netDir, name, "bridge/bridge_id") == ""
			})
		case c.Type == api.ComponentZFS:
			device = zfsPrefix + c.Name
		case c.Type == api.ComponentMultipath && mapped[c.Name] != "":
			device = mapped[c.Name]
		}
		for j, use := range uses {
			carried := slices.ContainsFunc(use.Interfaces, func(name string) bool { return slices.Contains(interfaces, name) })
			if carried || slices.Contains(devices[j], device) {
				use.addTo(c)
			}
		}
	}
}

func (u Use) addTo(c *api.HardwareComponent) {
	switch u.Kind {
	case api.KindPool:
		c.Pools = append(c.Pools, u.Name)
	case api.KindBackupStore:
		c.Stores = append(c.Stores, u.Name)
	default:
		c.System = true
	}
}

// topDevices returns the devices that hold the data directly.
func (h *Host) topDevices(use Use, mapped map[string]string) []string {
	zpool := func(dataset string) []string {
		pool, _, _ := strings.Cut(dataset, "/")
		return []string{zfsPrefix + pool}
	}
	switch {
	case use.LVM != nil:
		thin := strings.ReplaceAll(use.LVM.VolumeGroup, "-", "--") + "-" + strings.ReplaceAll(use.LVM.ThinPool, "-", "--")
		return []string{mapped[thin+"_tdata"], mapped[thin+"_tmeta"]}
	case use.SAN != nil:
		var active []string
		for name, device := range mapped {
			if strings.HasPrefix(name, strings.ReplaceAll(use.SAN.VolumeGroup, "-", "--")+"-disk--") {
				active = append(active, device)
			}
		}
		return active
	case use.ZFS != nil:
		return zpool(use.ZFS.Dataset)
	case use.Mount.Type == "zfs":
		return zpool(use.Mount.Source)
	case use.Mount.Type == "btrfs": // its device number belongs to no disk
		source := path.Base(use.Mount.Source)
		for _, id := range h.list("sys/fs/btrfs") {
			devices := h.list("sys/fs/btrfs", id, "devices")
			if slices.Contains(devices, source) || slices.Contains(devices, mapped[source]) {
				return devices
			}
		}
	}
	return []string{h.blockName(use.Mount.Device)}
}

// below returns the members of a ZFS pool or a block device, or the disk of a partition.
func (h *Host) below(name string, zfsMembers map[string][]string) []string {
	if pool, isZFS := strings.CutPrefix(name, zfsPrefix); isZFS {
		return zfsMembers[pool]
	}
	if h.text(blockDir, name, "partition") != "" {
		return []string{path.Base(path.Dir(h.link(blockDir, name)))}
	}
	return h.list(blockDir, name, "slaves")
}

// above returns the VLANs and the bridge on an interface.
func (h *Host) above(name string) (uppers []string) {
	for _, entry := range h.list(netDir, name) {
		if upper, ok := strings.CutPrefix(entry, "upper_"); ok {
			uppers = append(uppers, upper)
		}
	}
	return uppers
}

// reach adds everything that next leads to, directly or not.
func reach(names []string, next func(string) []string) []string {
	for i := 0; i < len(names); i++ {
		for _, name := range next(names[i]) {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}
