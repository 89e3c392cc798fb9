package api

// The decisions about a Redirect.
const (
	RedirectMerge   = "merge"
	RedirectDiscard = "discard"
)

// Redirect records that a guest was made to write to another file instead of a volume, e.g. by an external snapshot with virsh.
// The volume lacks those writes, so it is neither copied nor opened until they are merged or discarded.
type Redirect struct {
	Node    string `json:"node"`             // node that found it
	Domain  string `json:"domain,omitzero"`  // name of the libvirt domain there
	Target  string `json:"target,omitzero"`  // drive of that domain, e.g. vda
	Source  string `json:"source"`           // path of the volume
	File    string `json:"file"`             // path that the guest writes to instead
	Format  string `json:"format,omitzero"`  // of that file
	Overlay bool   `json:"overlay,omitzero"` // the file has the volume in its backing chain
	Base    string `json:"base,omitzero"`    // path of the volume in that chain, if it is not source, e.g. after an adoption

	Decision string `json:"decision,omitzero"` // merge or discard, while the VM's node has yet to do it
	Error    string `json:"error,omitzero"`    // why the last decision failed
}
