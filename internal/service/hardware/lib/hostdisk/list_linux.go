package hostdisk

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

const programTimeout = 2 * time.Minute

// Uses of a Disk.
const (
	Blank   = api.DiskUseBlank
	System  = api.DiskUseSystem  // it holds the running system, swap space or the live medium
	Foreign = api.DiskUseForeign // it holds anything else, or cannot be chosen
)

var systemMounts = []string{"/", "/boot", "/boot/efi", "/usr", "/var", "/run/live/medium", "[SWAP]"}

// Host is the machine that this process runs on.
type Host struct {
	// Run runs a program and returns its standard output. Pass plugins.FeedProgram.
	Run func(ctx context.Context, limit time.Duration, input, program string, args ...string) ([]byte, error)
}

// Disk is a whole disk.
type Disk struct {
	Device     string // e.g. /dev/sda; it may change at the next boot
	Serial     string // serial number, or else the WWN; empty: it has neither
	Model      string
	SizeBytes  int64
	Rotational bool
	Use        string
	Reason     string   // why it is not blank, e.g. "mounted at /srv"
	Locked     bool     // Wipe refuses it for that reason
	Mounts     []string // of the file systems on it, also through arrays and volumes
	Labels     []string // names of its partitions, volume groups and ZFS pools

	tree    device
	tableID [16]byte
}

// device is a block device as lsblk reports it.
type device struct {
	Name        string
	Path        string `json:"kname"`
	Type        string
	Size        int64
	Start       int64  // of a partition, in units of 512 bytes
	SectorSize  int64  `json:"log-sec"`
	ReadOnly    bool   `json:"ro"`
	Transport   string `json:"tran"`
	Model       string
	Serial      string
	WWN         string
	FSType      string
	Label       string
	PartLabel   string
	PartUUID    string
	Rotational  bool `json:"rota"`
	PTType      string
	Mountpoints []string
	Children    []device // its partitions, and the devices that hold it
}

// List returns the whole disks. It writes nothing.
func (h Host) List(ctx context.Context) ([]Disk, error) {
	disks, err := h.scan(ctx)
	if err != nil {
		return nil, err
	}
	for i := range disks {
		disks[i].inspect()
	}
	return disks, h.addLabels(ctx, disks)
}

// Find returns the only disk with a serial number.
func Find(disks []Disk, serial string) (Disk, error) {
	found := slices.DeleteFunc(slices.Clone(disks), func(d Disk) bool { return d.Serial != serial || serial == "" })
	switch len(found) {
	case 0:
		return Disk{}, api.Errorf(api.CodeNotFound, "no disk has the serial number %q", serial)
	case 1:
		return found[0], nil
	}
	return Disk{}, api.Errorf(api.CodeConflict, "%s and %s have the same serial number %q", found[0].Device, found[1].Device, serial)
}

// scan lists the disks without reading them. Their Use is empty unless they are locked.
func (h Host) scan(ctx context.Context) (disks []Disk, _ error) {
	devices, err := h.lsblk(ctx)
	if err != nil {
		return nil, err
	}
	count := map[string]int{}
	for _, d := range devices {
		name := path.Base(d.Path)
		virtual := slices.ContainsFunc([]string{"zd", "zram", "ram", "nbd", "rbd", "drbd", "fd"}, func(prefix string) bool {
			return strings.HasPrefix(name, prefix)
		})
		if d.Type != "disk" || d.Size == 0 || virtual {
			continue
		}
		serial := api.CleanText(cmp.Or(strings.TrimSpace(d.Serial), d.WWN), api.HostSerialLengthMax)
		count[serial]++
		disks = append(disks, Disk{Device: d.Path, Serial: serial, Model: api.CleanText(strings.TrimSpace(d.Model), api.NameLengthMax),
			SizeBytes: d.Size, Rotational: d.Rotational, Mounts: d.mounts(), tree: d})
	}
	for i := range disks {
		d := &disks[i]
		d.lock(d.obstacle(count[d.Serial]))
		if slices.ContainsFunc(d.Mounts, func(point string) bool { return slices.Contains(systemMounts, point) }) {
			d.Use = System
		}
	}
	return disks, nil
}

func (d *Disk) lock(reason string) {
	if reason != "" {
		d.Use = Foreign
		d.Reason = reason
		d.Locked = true
	}
}

// obstacle says why a disk can be neither used nor wiped. twins counts the disks with its serial number.
func (d *Disk) obstacle(twins int) string {
	stack := d.tree.stack()
	holder := slices.IndexFunc(stack, func(s device) bool { return s.Type != "disk" && s.Type != "part" && s.Type != "lvm" && !s.isArray() })
	switch {
	case slices.Equal(d.Mounts, []string{"[SWAP]"}):
		return "used as swap space"
	case len(d.Mounts) > 0:
		return "mounted at " + d.Mounts[0]
	case d.tree.FSType == "mpath_member" || slices.ContainsFunc(stack, func(s device) bool { return s.Type == "mpath" }):
		return "path of a multipath device"
	case d.tree.remote():
		return "on a SAN"
	case holder >= 0:
		return "held by " + stack[holder].Name
	case d.tree.ReadOnly:
		return "read-only"
	case d.Serial == "":
		return "no serial number"
	case twins > 1:
		return "another disk has the same serial number"
	}
	return ""
}

// inspect reads a disk to decide its use.
func (d *Disk) inspect() {
	if d.Locked {
		return
	}
	f, err := os.Open(d.Device)
	if err != nil {
		d.lock("unreadable: " + err.Error())
		return
	}
	defer func() { _ = f.Close() }()
	d.read(f)
	// Logical volumes are not opened, because that can make LVM fail to remove them.
	if !slices.ContainsFunc(d.tree.stack(), func(s device) bool { return s.Type == "lvm" }) {
		d.lock(d.tree.busy())
	}
}

func (d *Disk) read(f *os.File) {
	zero, err := edgesAreZero(f, d.SizeBytes)
	if err == nil && !zero {
		_, err = f.ReadAt(d.tableID[:], d.tree.SectorSize+gptIDOffset)
	}
	switch {
	case err != nil:
		d.lock("unreadable: " + err.Error())
	case zero && len(d.tree.Children) == 0:
		d.Use = Blank
	default:
		d.Use = Foreign
		d.Reason = d.tree.contents()
	}
}

func (d device) contents() string {
	names := map[string]string{"LVM2_member": "LVM", "linux_raid_member": "md RAID", "crypto_LUKS": "LUKS", "zfs_member": "ZFS",
		"ceph_bluestore": "Ceph"}
	var found []string
	for _, s := range slices.Backward(d.stack()) {
		name := cmp.Or(names[s.FSType], s.FSType)
		if name != "" && !slices.Contains(found, name) {
			found = append(found, name)
		}
	}
	switch {
	case len(found) > 0:
		return "contains " + strings.Join(found, ", ")
	case d.PTType != "" || len(d.partitions()) > 0:
		return "contains a partition table"
	}
	return "contains unknown data"
}

// stack returns everything that is built on a device, and then the device. Each entry precedes the devices that it holds.
func (d device) stack() (all []device) {
	for _, child := range d.Children {
		for _, s := range child.stack() {
			if !slices.ContainsFunc(all, func(seen device) bool { return seen.Path == s.Path }) {
				all = append(all, s)
			}
		}
	}
	return append(all, d)
}

func (d device) partitions() []device {
	parts := slices.DeleteFunc(slices.Clone(d.Children), func(child device) bool { return child.Type != "part" })
	slices.SortFunc(parts, func(a, b device) int { return cmp.Compare(a.Start, b.Start) })
	return parts
}

func (d device) isArray() bool { return d.Type != "part" && strings.HasPrefix(path.Base(d.Path), "md") }

func (d device) mounts() (points []string) {
	for _, s := range d.stack() {
		points = append(points, s.Mountpoints...)
	}
	slices.Sort(points)
	return slices.DeleteFunc(slices.Compact(points), func(point string) bool { return point == "" })
}

func (d device) remote() bool {
	// lsblk says "nvme" for fabrics too. The device of a namespace is its controller, or a subsystem with controllers.
	for _, pattern := range []string{"device/transport", "device/nvme*/transport"} {
		files, _ := filepath.Glob(filepath.Join("/sys/block", path.Base(d.Path), pattern))
		for _, file := range files {
			transport, _ := os.ReadFile(file)
			if strings.TrimSpace(string(transport)) != "pcie" {
				return true
			}
		}
	}
	return slices.Contains([]string{"iscsi", "fc", "fcoe"}, d.Transport)
}

// lsblk returns the named devices, or all disks.
func (h Host) lsblk(ctx context.Context, paths ...string) ([]device, error) {
	const columns = "NAME,KNAME,TYPE,SIZE,START,LOG-SEC,RO,ROTA,TRAN,MODEL,SERIAL,WWN,FSTYPE,LABEL,PARTLABEL,PARTUUID,PTTYPE,MOUNTPOINTS"
	output, err := h.run(ctx, "lsblk", append([]string{"--json", "--all", "--bytes", "--paths", "--output", columns}, paths...)...)
	if err != nil {
		return nil, err
	}
	var report struct{ BlockDevices []device }
	if err := json.Unmarshal([]byte(output), &report); err != nil {
		return nil, fmt.Errorf("read the output of lsblk: %w", err)
	}
	return report.BlockDevices, nil
}

func (h Host) run(ctx context.Context, program string, args ...string) (string, error) {
	output, err := h.Run(ctx, programTimeout, "", program, args...)
	return strings.TrimSpace(string(output)), err
}

// settle waits until udev has created the device nodes, and has assembled the arrays that it found.
func (h Host) settle(ctx context.Context) error {
	_, err := h.run(ctx, "udevadm", "settle", "--timeout=90")
	return err
}
