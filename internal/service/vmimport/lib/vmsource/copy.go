package vmsource

import (
	"context"
	"math"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource/disk"
)

// ExtentBytesMax limits the bytes of one call to Transfer.Write.
const ExtentBytesMax = disk.ExtentBytesMax

// Transfer says where Copy writes. Its functions are called one at a time, and an error from either ends the copy.
type Transfer struct {
	// Write receives the parts of a disk that are not zero, in any order. It must not keep p.
	Write func(disk string, offset int64, p []byte) error
	// Progress, which may be nil, is called every few MiB. Once all earlier writes are durable, the copy can resume from there.
	Progress func(Checkpoint) error
	// Resume is a checkpoint of the same files and options; zero starts at the beginning.
	Resume Checkpoint
}

// Checkpoint is how far a copy has come.
type Checkpoint struct {
	DoneBytes int64 `json:"done_bytes"` // of Source.TransferBytes

	Disk   int             `json:"disk"` // index in the VM; a backup follows the last disk
	Within disk.Checkpoint `json:"within"`
}

// TransferBytes is the amount of work in Copy: the size of a compressed file, or the allocated data of any other.
func (s *Source) TransferBytes() (total int64) {
	for _, f := range s.Files {
		if f.image != nil {
			total += f.image.TransferBytes
		}
	}
	if s.backup != nil {
		total += s.backup.file.Size()
	}
	return total
}

// Copy decodes all disks and verifies their checksums. After CodeInvalid, the data that was written must be discarded.
func (s *Source) Copy(ctx context.Context, t Transfer) error {
	var done int64
	for i, d := range s.VM.Disks {
		f := s.Files[d.Name]
		if f == nil || f.image == nil {
			continue
		}
		if i >= t.Resume.Disk {
			if err := f.copy(ctx, t.from(i), t.sink(i, done, map[int]string{0: d.Name})); err != nil {
				return err
			}
		}
		f.verified = true
		done += f.image.TransferBytes
	}
	if i := len(s.VM.Disks); s.backup != nil {
		if err := s.backup.copy(ctx, t.from(i), t.sink(i, done, s.backup.disks)); err != nil {
			return err
		}
	}
	return s.verifyListed(ctx, math.MaxInt64)
}

func (t *Transfer) from(index int) disk.Checkpoint {
	if index != t.Resume.Disk {
		return disk.Checkpoint{}
	}
	return t.Resume.Within
}

func (t *Transfer) sink(index int, doneBytes int64, names map[int]string) disk.Sink {
	return disk.Sink{
		Write: func(device int, offset int64, p []byte) error { return t.Write(names[device], offset, p) },
		Progress: func(at disk.Checkpoint) error {
			if t.Progress == nil {
				return nil
			}
			return t.Progress(Checkpoint{DoneBytes: max(doneBytes+at.DoneBytes, t.Resume.DoneBytes), Disk: index, Within: at})
		},
	}
}

func (f *File) copy(ctx context.Context, from disk.Checkpoint, to disk.Sink) error {
	if f.digest == "" {
		return f.image.Copy(ctx, from, nil, to)
	}
	sum := disk.NewChecksum(f.Name, f.Content, f.algorithm)
	if err := f.image.Copy(ctx, from, sum, to); err != nil {
		return err
	}
	return f.compare(ctx, sum)
}

// verifyListed verifies the remaining files of the manifest up to a size.
func (s *Source) verifyListed(ctx context.Context, bytesMax int64) error {
	for _, f := range s.listed {
		if f.verified || f.Size() > bytesMax {
			continue
		}
		if err := f.compare(ctx, disk.NewChecksum(f.Name, f.Content, f.algorithm)); err != nil {
			return err
		}
	}
	return nil
}

func (f *File) compare(ctx context.Context, sum *disk.Checksum) error {
	digest, err := sum.Sum(ctx)
	if err != nil {
		return err
	}
	if digest != f.digest {
		return f.altered()
	}
	f.verified = true
	return nil
}

// StateBytesMax limits the disk that holds UEFI variables or the state of a TPM.
const StateBytesMax = 16 << 20

// Bytes returns the decoded content of Source.UEFIVariables or Source.TPMState. Those of a backup are collected by Copy;
// before that, Bytes has to read through the backup.
func (f *File) Bytes(ctx context.Context) ([]byte, error) {
	if f.state != nil {
		return f.state, nil
	}
	if err := f.checkStateSize(); err != nil {
		return nil, err
	}
	to := disk.Sink{Progress: func(disk.Checkpoint) error { return nil }}
	if f.backup != nil {
		f.backup.states[f.device] = f
		err := f.backup.copy(ctx, disk.Checkpoint{Position: math.MaxInt64}, to)
		return f.state, err
	}
	state := make([]byte, f.DiskBytes)
	to.Write = func(_ int, offset int64, p []byte) error {
		copy(state[offset:], p)
		return nil
	}
	return state, f.copy(ctx, disk.Checkpoint{}, to)
}

func (f *File) checkStateSize() error {
	if f.DiskBytes > StateBytesMax {
		return refuse(f.Name, "is too large for UEFI variables or the state of a TPM").Allow("at most %s", api.FormatSize(StateBytesMax))
	}
	return nil
}
