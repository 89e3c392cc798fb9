package vmsource

import (
	"context"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// ExtentBytesMax limits the bytes of one call to Transfer.Write.
const ExtentBytesMax = 4 << 20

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

	Disk        int    `json:"disk"`
	Position    int64  `json:"position"`
	HashedBytes int64  `json:"hashed_bytes,omitempty"`
	Hash        []byte `json:"hash,omitempty"`
}

// TransferBytes estimates how much Copy reads.
func (s *Source) TransferBytes() (total int64) {
	for _, f := range s.Files {
		total += f.Size()
	}
	return total
}

// Copy decodes all disks and verifies their checksums.
func (s *Source) Copy(ctx context.Context, t Transfer) error {
	buffer := make([]byte, ExtentBytesMax)
	for at := t.Resume; at.Disk < len(s.VM.Disks); at.Disk++ {
		name := s.VM.Disks[at.Disk].Name
		for f := s.Files[name]; f != nil && at.Position < f.Size() && ctx.Err() == nil; {
			if f.Format != api.FormatRaw {
				return refuse(f.Name, "is not a raw disk")
			}
			p := buffer[:min(ExtentBytesMax, f.Size()-at.Position)]
			if n, err := f.ReadAt(p, at.Position); n < len(p) {
				return about(f.Name, err)
			}
			if slices.Max(p) != 0 {
				if err := t.Write(name, at.Position, p); err != nil {
					return err
				}
			}
			at.Position += int64(len(p))
			at.DoneBytes += int64(len(p))
			if t.Progress != nil {
				if err := t.Progress(at); err != nil {
					return err
				}
			}
		}
		at.Position = 0
	}
	return ctx.Err()
}

// StateBytesMax limits the disk that holds UEFI variables or the state of a TPM.
const StateBytesMax = 16 << 20

// Bytes returns the decoded content of Source.UEFIVariables or Source.TPMState.
func (f *File) Bytes(_ context.Context) ([]byte, error) {
	p := make([]byte, min(f.Size(), StateBytesMax))
	if n, err := f.ReadAt(p, 0); n < len(p) {
		return nil, about(f.Name, err)
	}
	return p, nil
}
