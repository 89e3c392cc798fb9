package api

import "time"

// The states of a replica.
const (
	ReplicaPending  = "pending" // its node has to make it
	ReplicaReady    = "ready"
	ReplicaFailed   = "failed"   // its node tried and gave a reason; it tries again
	ReplicaLost     = "lost"     // its node was removed, or its file is missing or damaged; nothing is created in its place
	ReplicaDeleting = "deleting" // its node has to remove it; the row goes when it has
)

// Replica is one physical copy of a volume or an image on one node. The leader sets Of, Node and Pool; the node reports the
// rest. Its name is ReplicaName(Of's ID, Node).
type Replica struct {
	Meta
	Kind      string `json:"kind"`  // volume or image
	Of        string `json:"of"`    // key of the volume or image
	OfID      string `json:"of_id"` // its ID, which remains after the object is deleted
	Node      string `json:"node"`
	Pool      string `json:"pool"`
	Delete    bool   `json:"delete,omitzero"` // marked for deletion
	State     string `json:"state"`
	Reason    string `json:"reason,omitzero"`
	SizeBytes int64  `json:"size_bytes,omitzero"` // virtual size
	UsedBytes int64  `json:"used_bytes,omitzero"` // on disk; measured every five minutes
	// source node of the migration that fills this copy; it is incomplete until the migration ends
	From      string `json:"from,omitzero"`
	FileBytes int64  `json:"file_bytes,omitzero"` // file size of an image

	Trashed     bool  `json:"trashed,omitzero" since:"2"`      // its volume is in the trash, and of is the key of that item
	DeletedPool *Pool `json:"deleted_pool,omitzero" since:"2"` // where its node still has to remove it, after the pool was deleted

	Missing bool `json:"missing,omitzero" since:"2"` // it is lost because its node found no usable file

	NoSpace bool `json:"no_space,omitzero" since:"3"` // it failed because its pool has too little space

	Salvage *Salvage `json:"salvage,omitzero" since:"3"` // it was restored from a damaged backup

	RolledBackAt time.Time `json:"rolled_back_at,omitzero" since:"5"` // the last rollback that its shared pool has noted

	Redirect   *Redirect `json:"redirect,omitzero" since:"6"`    // set while the newest writes to the volume are in another file
	FoundBytes int64     `json:"found_bytes,omitzero" since:"6"` // virtual size of its file, if that differs from size_bytes

	// ID of the VM through which the last redirect ended, and the log index of that; other VMs' older domains may still show it
	RedirectEndedBy string `json:"redirect_ended_by,omitzero" since:"6"`
	RedirectEndedIn uint64 `json:"redirect_ended_in,omitzero" since:"6"`
}

// ReplicaName is the name of the replica of an object on a node.
func ReplicaName(ofID, node string) string { return ofID + "." + node }

// Validate implements Object.
func (r *Replica) Validate() error {
	var p problems
	checkOneOf(&p, "kind", r.Kind, KindVolume, KindImage)
	checkOneOf(&p, "state", r.State, ReplicaPending, ReplicaReady, ReplicaFailed, ReplicaLost, ReplicaDeleting)
	checkText(&p, "reason", r.Reason, TextLengthMax)
	return p.err()
}
