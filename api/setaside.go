package api

import "time"

// The operations that set a volume aside.
const (
	SetAsideRestore   = "restore"   // a restore replaced it
	SetAsideStandby   = "standby"   // it was the VM's standby
	SetAsidePromotion = "promotion" // the VM left it for its standby
	SetAsideAdoption  = "adoption"  // a restored cluster knew it, but the VM had moved on to another volume
	SetAsideUnknown   = "unknown"   // it was found in a pool, and adopted without its VM
	SetAsideRecovery  = "recovery"  // it could not be read, so the VM was recovered from another copy
)

// VolumeSetAside records which disk a volume held before an operation took it from its VM.
type VolumeSetAside struct {
	VMID   string    `json:"vm_id"`
	VM     string    `json:"vm"`            // name of the VM at that time
	Disk   string    `json:"disk"`          // name of the disk
	Origin string    `json:"origin"`        // restore, standby, promotion, adoption, recovery or unknown
	Time   time.Time `json:"time,omitzero"` // the instant that it holds; omitted: it is incomplete, or the instant is unknown

	SeedID string `json:"seed_id,omitzero" since:"7"` // of a boot disk: the cloud-init instance-id that its guest had
}
