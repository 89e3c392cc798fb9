package fsm

import (
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// addedDisk describes a disk of a backup, with the serial number and address that its guest knows.
func addedDisk(r Reader, b *api.Backup, d api.Disk) api.AddedDisk {
	added := api.AddedDisk{Disk: d, Time: b.Time}
	if h := BackupDefinitions.Get(r, b.Definition).Hardware; h != nil && keepsHardware(r) {
		added.Serial = h.Serial(d.Name)
		added.Address = h.Layout.Addresses[api.LayoutDisk+d.Name]
	}
	return added
}

// withAddedDisks extends the hardware of a recovery point by newer disks. Each keeps its serial number and address if they are free.
func withAddedDisks(def api.BackupDefinition, disks []api.AddedDisk) *api.BackupDefinition {
	if def.Hardware == nil {
		return &def
	}
	h := *def.Hardware
	h.Layout.Addresses = maps.Clone(h.Layout.Addresses)
	for _, added := range disks {
		if !hasSerial(h.Disks, added.Serial) {
			h.Disks = append(slices.Clip(h.Disks), api.KeptDisk{Name: added.Disk.Name, Serial: added.Serial})
		}
		taken := slices.Sorted(maps.Values(h.Layout.Addresses))
		if len(taken) > 0 && added.Address != "" && !slices.Contains(taken, added.Address) {
			h.Layout.Addresses[api.LayoutDisk+added.Disk.Name] = added.Address
		}
	}
	def.Hardware = &h
	return &def
}
