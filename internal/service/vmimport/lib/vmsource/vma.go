package vmsource

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource/disk"
)

// backup is a Proxmox VE backup.
type backup struct {
	*disk.Archive
	file   *File
	disks  map[int]string // names in the VM, by device
	states map[int]*File  // UEFI variables and TPM state, by device
}

func (s *Source) readBackup(f *File, archive *disk.Archive, o Options) error {
	const configuration = "qemu-server.conf"
	if err := o.checkWithoutOVF(f.Name); err != nil {
		return err
	}
	s.backup = &backup{Archive: archive, file: f, disks: map[int]string{}, states: map[int]*File{}}
	s.archived = map[string]*File{}
	var total float64
	for _, d := range archive.Devices {
		total += float64(d.SizeBytes)
	}
	for i, d := range archive.Devices {
		if d.SizeBytes == 0 {
			continue
		}
		key := strings.TrimSuffix(strings.TrimPrefix(d.Name, "drive-"), "-backup") // e.g. drive-tpmstate0-backup
		if s.archived[key] != nil {
			return refuse(f.Name, "contains the device %.40q twice", key)
		}
		s.archived[key] = &File{Content: bytes.NewReader(nil), Name: d.Name, Format: api.FormatRaw, DiskBytes: d.SizeBytes,
			DataBytes: int64(min(float64(f.Size())/total, 1) * float64(d.SizeBytes)), backup: s.backup, device: i}
	}
	if archive.Blobs[configuration] == nil {
		return refuse(f.Name, "contains no %s", configuration)
	}
	if err := s.readProxmox(f.Name, string(archive.Blobs[configuration]), o); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(archive.Blobs)) {
		if hasExtension(name, ".fw") {
			s.Note(Dropped, name, "the VM's firewall rules; create them again")
		} else if name != configuration {
			s.Note(Dropped, name, "is in the backup, but is not used")
		}
	}
	if archive.Compression == "" {
		s.Note(Kept, "backup", "only its structure is verified: an uncompressed backup has no checksums of its data")
	}
	return s.assignDevices()
}

func (s *Source) assignDevices() error {
	for name, f := range s.Files {
		if f.backup != nil {
			s.backup.disks[f.device] = name
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.archived)) {
		switch f := s.archived[key]; {
		case f == s.UEFIVariables, f == s.TPMState:
			if err := f.checkStateSize(); err != nil {
				return err
			}
			s.backup.states[f.device] = f
		case s.backup.disks[f.device] == "":
			s.Note(Dropped, f.Name, "is in the backup, but is not used")
		}
	}
	return nil
}

// copy reads the archive once: it writes the disks, and keeps the states in their files.
func (b *backup) copy(ctx context.Context, from disk.Checkpoint, to disk.Sink) error {
	needs := map[int]disk.Need{}
	for device := range b.disks {
		needs[device] = disk.NeedRest
	}
	states := map[int][]byte{}
	for device, f := range b.states {
		needs[device] = disk.NeedAll
		states[device] = make([]byte, f.DiskBytes)
	}
	err := b.Copy(ctx, from, needs, disk.Sink{Progress: to.Progress, Write: func(device int, offset int64, p []byte) error {
		if states[device] == nil {
			return to.Write(device, offset, p)
		}
		copy(states[device][offset:], p)
		return nil
	}})
	if err != nil {
		return err
	}
	for device, f := range b.states {
		f.state = states[device]
	}
	return nil
}
