package plugins

import (
	"context"
	"time"
)

// Firmware is what a guest has stored outside its disks, by part: api.FirmwareVariables and api.FirmwareTPM.
type Firmware map[string]FirmwareFile

// FirmwareFile is one part of Firmware.
type FirmwareFile struct {
	Content   []byte
	ChangedAt time.Time // by the clock of this machine
}

// FirmwareStore reads and replaces the UEFI variables and the TPM state of guests.
type FirmwareStore interface {
	// FirmwareStamp returns a text that changes when the guest writes. It is cheap enough to call every second.
	FirmwareStamp(id string) string
	// ReadFirmware returns each part as it would be after a power cut, also of a running guest. It omits the parts that this
	// machine does not have. With the ID of a snapshot, both parts are those of the snapshot, if they are here.
	ReadFirmware(ctx context.Context, id, snapshot string) (Firmware, error)
	// WriteFirmware durably replaces the state of a guest that is not running, as HostStates.ReceiveHostState does.
	WriteFirmware(ctx context.Context, spec DomainSpec, state Firmware) error
}
