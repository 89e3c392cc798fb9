package api

import "time"

// Limits of a pool of driver san.
const (
	SANDevicesMax         = 64 // physical volumes
	SANGroupNameLengthMax = 32 // the device mapper allows 127 characters for a group and a volume, and counts dashes twice
)

// SANPool locates an LVM volume group that all nodes of the pool share. Each volume is a qcow2 image on one logical volume.
type SANPool struct {
	VolumeGroup string `json:"volume_group"`         // existing volume group that nothing else uses
	Maintenance bool   `json:"maintenance,omitzero"` // no node changes the volume group, so that you can extend it; VMs keep running
}

func (o *Pool) checkSAN(p *problems) {
	switch {
	case o.Driver == PoolSAN && o.SAN == nil:
		_ = p.add("san", "is missing").Allow("a block with volume_group")
	case o.Driver != PoolSAN && o.SAN != nil:
		_ = p.add("san", "goes with driver %s, not %s", PoolSAN, o.Driver)
	case o.SAN != nil:
		checkPart(p, "san.volume_group", o.SAN.VolumeGroup, SANGroupNameLengthMax)
	}
}

// usesSANOf reports whether the pool is in the volume group of a SAN pool. Two SAN pools can reach one group from different nodes.
func (o *Pool) usesSANOf(other *Pool) bool {
	switch {
	case other.SAN == nil:
		return false
	case o.LVM != nil:
		return o.LVM.VolumeGroup == other.SAN.VolumeGroup && o.besides(other)
	}
	return o.SAN != nil && o.SAN.VolumeGroup == other.SAN.VolumeGroup
}

// SANGroup is the cluster's record of a shared volume group. Its name is the pool's.
type SANGroup struct {
	Meta
	Identity SANIdentity `json:"identity,omitzero"`
	SeenBy   string      `json:"seen_by,omitzero"` // node that reported the identity first
	Lock     SANLock     `json:"lock,omitzero"`

	// Rewound is the index of a restore or recovery that may have lost holds and the lock; 0: the records are complete.
	Rewound  uint64   `json:"rewound,omitzero"`
	Reported []string `json:"reported,omitzero"` // nodes that have reported their mappings since then, or are off
}

// Validate implements Object.
func (*SANGroup) Validate() error { return nil }

// SANIdentity distinguishes a volume group from another one of the same name, and from a copy of its LUNs.
type SANIdentity struct {
	UUID    string            `json:"uuid,omitzero"`
	Devices map[string]string `json:"devices,omitzero"` // WWID of the LUN, by UUID of the physical volume
}

// The purposes of a SANLock.
const (
	SANCreate  = "create"
	SANExtend  = "extend"
	SANRemove  = "remove"
	SANDiscard = "discard" // remove a logical volume whose creation was interrupted
	SANTag     = "tag"
)

// SANLock is the permission of one node to change LVM's metadata. It never times out.
type SANLock struct {
	Node    string    `json:"node,omitzero"`
	Grant   uint64    `json:"grant,omitzero"` // index of the entry that granted it last
	Since   time.Time `json:"since,omitzero"`
	Purpose string    `json:"purpose,omitzero"`
	Volume  string    `json:"volume,omitzero"` // ID
}

// SANHold says that a node may have a logical volume mapped. Its name is POOL/VOLUME/NODE.
type SANHold struct {
	Meta
	Pool   string `json:"pool"`
	Volume string `json:"volume"` // ID
	Node   string `json:"node"`
	Grant  uint64 `json:"grant"` // index of the entry that granted it last
	// Passive is set if the node must not write: its VM has yet to arrive, has migrated away, or has failed over.
	Passive bool `json:"passive,omitzero"`
}

// Validate implements Object.
func (*SANHold) Validate() error { return nil }
