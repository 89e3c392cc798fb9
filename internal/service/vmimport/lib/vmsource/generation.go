package vmsource

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
)

const itemGenerationID = "generation ID"

// keepGenerationID takes the ID in QEMU's notation.
func (s *Source) keepGenerationID(id string) {
	hardware := &api.GuestHardware{GenerationID: strings.ToLower(id)}
	switch {
	case id == "":
	case hardware.Validate() != nil:
		s.Note(Changed, itemGenerationID, "is not a UUID, so the VM gets a new one")
	default:
		s.Hardware = hardware
		s.Note(Kept, itemGenerationID, "%s", hardware.GenerationID)
	}
}

// keepVMwareGenerationID converts vm.genid and vm.genidX, the signed halves that the guest reads as little-endian numbers. QEMU
// stores the first three fields of its UUID as little-endian.
func (s *Source) keepVMwareGenerationID(low, high string) {
	if low == "" && high == "" {
		return
	}
	var id []byte
	for _, half := range []string{low, high} {
		n, err := strconv.ParseInt(half, 10, 64)
		if err != nil {
			s.Note(Changed, itemGenerationID, "is invalid, so the VM gets a new one")
			return
		}
		id = binary.LittleEndian.AppendUint64(id, uint64(n))
	}
	slices.Reverse(id[:4])
	slices.Reverse(id[4:6])
	slices.Reverse(id[6:8])
	s.keepGenerationID(fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:]))
}

// forgetGenerationID reports whether the source had one.
func (s *Source) forgetGenerationID() bool {
	if s.Hardware == nil || s.Hardware.GenerationID == "" {
		return false
	}
	s.Hardware.GenerationID = ""
	s.Findings = slices.DeleteFunc(s.Findings, func(f Finding) bool { return f.Item == itemGenerationID })
	return true
}

// renewGenerationID leaves the choice of an ID to the cluster.
func (s *Source) renewGenerationID(reason string) {
	if s.forgetGenerationID() {
		s.Note(Changed, itemGenerationID, "the VM gets a new one, because %s", reason)
	}
}

// DropHardware removes the generation ID, device addresses and serial numbers, and corrects the findings.
func (s *Source) DropHardware(reason string) {
	if s.forgetGenerationID() {
		s.Note(Dropped, itemGenerationID, "%s", reason)
	}
	if s.Hardware != nil && len(s.Hardware.Disks) > 0 {
		s.Note(Dropped, "device addresses and serial numbers", "%s", reason)
	}
	s.Hardware = nil
}
