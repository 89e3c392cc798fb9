package api

import "time"

// HeaderLastKnown, with the value true, lets a node without a leader answer a read of objects from its own state.
// Such an answer has the same header, with the time of that state.
const HeaderLastKnown = "X-Debvisor-Last-Known"

// Quorum is the outage as the answering node sees it. While the node has a leader, only Node is set.
type Quorum struct {
	Node      string    `json:"node"`                // that answers
	Lost      bool      `json:"lost"`                // it has no leader
	StateTime time.Time `json:"state_time,omitzero"` // of the last change in its state

	Voters    int          `json:"voters,omitzero"`    // this and the next three need the permission to read the cluster
	Reachable int          `json:"reachable,omitzero"` // voters that answer, including this node
	Missing   []Member     `json:"missing,omitzero"`   // nodes that do not answer
	Steps     []QuorumStep `json:"steps,omitzero"`     // the ways out, in the order to try them

	Guests      []QuorumGuest `json:"guests,omitzero"`       // VMs of this node that the caller may read; all others are unknown
	GuestsError string        `json:"guests_error,omitzero"` // why the state of these is unknown too
}

// QuorumGuest is a VM as the hypervisor of the answering node shows it now.
type QuorumGuest struct {
	Tenant string `json:"tenant"`
	Name   string `json:"name"`
	State  string `json:"state"`         // of its guest on this host
	Note   string `json:"note,omitzero"` // what the loss of quorum means for it
}

// QuorumStep is something that an administrator does on a host.
type QuorumStep struct {
	Text     string   `json:"text"`
	Commands []string `json:"commands,omitzero"` // for a root shell
	Recovery bool     `json:"recovery,omitzero"` // only if the missing voters are destroyed; it can lose the latest changes
}
