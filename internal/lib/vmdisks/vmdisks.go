// Package vmdisks compares the disks of a VM with their volumes. A disk keeps the size and pool with which it was declared, also
// after its volume was resized or moved. Exports and plans of files use this package to show the present values.
package vmdisks

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// Present returns a copy of a stored VM whose disks have the present size and pool of the volumes that were created for them.
// volume returns nil for a key that it does not know.
func Present(stored *api.VM, volume func(key string) *api.Volume) *api.VM {
	out := *stored
	out.Disks = slices.Clone(stored.Disks)
	for i := range out.Disks {
		d := &out.Disks[i]
		v := volume(api.Key(stored.Tenant, d.Volume))
		if v == nil || v.OwnerVM == "" || v.OwnerVM != stored.ID {
			continue
		}
		d.SizeBytes = cmp.Or(v.SizeBytes, d.SizeBytes)
		d.Pool = v.Pool
	}
	return &out
}

// Compare returns the VM that a declaration is to be compared with. It has the present size or pool of a disk where the
// declaration has followed the volume. Elsewhere it keeps the stored value, because no apply shrinks or moves a volume, and
// outdated has a sentence for each declared value that is not the present one.
func Compare(declared, stored, present *api.VM) (baseline *api.VM, outdated []string) {
	out := *stored
	out.Disks = slices.Clone(stored.Disks)
	for i := range out.Disks {
		d, now := &out.Disks[i], present.Disks[i]
		at := slices.IndexFunc(declared.Disks, func(one api.Disk) bool { return one.Name == d.Name })
		if at < 0 {
			continue
		}
		wanted := declared.Disks[at]
		subject := fmt.Sprintf("disk %s of vm %s", d.Name, stored.Name)
		switch {
		case wanted.SizeBytes == 0 || now.SizeBytes == d.SizeBytes:
		case wanted.SizeBytes == d.SizeBytes:
			outdated = append(outdated, fmt.Sprintf("%s has %s, but is declared with %s", subject, api.FormatSize(now.SizeBytes),
				api.FormatSize(wanted.SizeBytes)))
		case wanted.SizeBytes >= now.SizeBytes:
			d.SizeBytes = now.SizeBytes
		}
		switch {
		case now.Pool == d.Pool:
		case wanted.Pool == now.Pool:
			d.Pool = now.Pool
		case wanted.Pool != "":
			outdated = append(outdated, fmt.Sprintf("%s is in pool %s, but is declared in pool %s", subject, now.Pool, wanted.Pool))
		}
	}
	return &out, outdated
}

// Declared returns a copy of a VM without the names of the volumes that were created for its disks, so that its block can create
// them again.
func Declared(vm *api.VM) *api.VM {
	out := *vm
	out.Disks = slices.Clone(vm.Disks)
	for i, d := range out.Disks {
		if d.Volume == vm.Name+"-"+d.Name && (d.SizeBytes > 0 || d.Image != "" || d.Source != "") {
			out.Disks[i].Volume = ""
		}
	}
	return &out
}
