package sharedlvm

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// identify returns the WWID of the LUN below a physical volume, and refuses a device that is unsafe to share.
func identify(sys fs.FS, pv physicalVolume) (string, error) {
	device := "dev/block/" + pv.Major + ":" + pv.Minor
	multipath := isMultipath(sys, device)
	id := wwid(sys, device)
	if multipath {
		var err error
		id, err = multipathWWID(sys, device, pv.Path)
		if err != nil {
			return "", err
		}
	}
	switch {
	case id == "":
		return "", refuse("%s has no WWID, so the nodes cannot verify that they share it", pv.Path).
			Do("create the volume group on a whole SCSI or NVMe LUN, or on its multipath device")
	case !multipath && isOnePath(sys, device, id):
		return "", refuse("LVM uses %s, which is a single path of a multipath device", pv.Path).
			Do("set up multipath-tools for the LUN, and check that pvs shows its device in /dev/mapper")
	case pv.DeviceBytes < pv.Start+pv.Bytes:
		return "", refuse("%s is smaller on this node than the volume group expects", pv.Path).
			Do("rescan the LUN, and resize its multipath device")
	}
	return id, nil
}

func isMultipath(sys fs.FS, device string) bool {
	return strings.HasPrefix(attribute(sys, device, "dm/uuid"), "mpath-")
}

// wwid is empty for anything but a whole SCSI disk or NVMe namespace.
func wwid(sys fs.FS, device string) string {
	return api.CleanText(cmp.Or(attribute(sys, device, "device/wwid"), attribute(sys, device, "wwid")), api.TextLengthMax)
}

// multipathWWID asks the paths, so that a node with multipath reports the same ID as a node with one path.
func multipathWWID(sys fs.FS, device, shown string) (id string, _ error) {
	paths, err := fs.ReadDir(sys, path.Join(device, "slaves"))
	if err != nil {
		return "", fmt.Errorf("list the paths of %s: %w", shown, err)
	}
	for _, one := range paths {
		seen := wwid(sys, "block/"+one.Name())
		if seen != "" && id != "" && seen != id {
			return "", refuse("the paths of %s lead to different LUNs", shown).Do("check the array's LUN mapping, and: multipath -ll")
		}
		id = cmp.Or(id, seen)
	}
	return id, nil
}

// isOnePath reports whether a multipath map has the disk, or the host sees its LUN twice. NVMe hides the paths that it combines.
func isOnePath(sys fs.FS, device, id string) bool {
	holders, _ := fs.Glob(sys, device+"/holders/*") // the patterns are valid
	for _, holder := range holders {
		if isMultipath(sys, "block/"+path.Base(holder)) {
			return true
		}
	}
	paths := 0
	disks, _ := fs.Glob(sys, "block/*")
	for _, disk := range disks {
		if wwid(sys, disk) == id && attribute(sys, disk, "hidden") != "1" {
			paths++
		}
	}
	return paths > 1
}
