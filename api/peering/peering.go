// Package peering has the requests and answers of the routes about regions, which are not replicated state.
package peering

import "time"

// Prefix is the path below which this cluster's API passes requests on to a region, e.g. Prefix("west") + "/v1/vms".
func Prefix(region string) string { return "/v1/regions/" + region + "/api" }

// Grant is the local name and the permissions of a new peer.
type Grant struct {
	As      string   `json:"as,omitzero"`      // default: its own name
	Allow   []string `json:"allow,omitzero"`   // view, operate, replicate, witness
	Tenants []string `json:"tenants,omitzero"` // default: all
}

// Invitation holds a token that lets one other cluster become a peer. It is shown once.
type Invitation struct {
	Token   string    `json:"token"`
	Expires time.Time `json:"expires"`
}

// Pairing asks this cluster to use another one's invitation.
type Pairing struct {
	Grant
	Token string `json:"token"`
}

// Paired describes a new peer.
type Paired struct {
	Name    string   `json:"name"`
	KnownAs string   `json:"known_as"`         // the peer's name for this region
	Allowed []string `json:"allowed,omitzero"` // what this region may do there
}

// RegionHealth is the state of a region, with the result of a probe that was sent for this answer.
type RegionHealth struct {
	Name           string    `json:"name"`
	State          string    `json:"state"`
	Since          time.Time `json:"since,omitzero"`
	Reason         string    `json:"reason,omitzero"`
	LatencySeconds float64   `json:"latency_seconds,omitzero"` // of a linearizable read; 0: it failed, or the region is this one
	KnownAs        string    `json:"known_as,omitzero"`
	Allowed        []string  `json:"allowed,omitzero"` // what this region may do there

	SyncedAt  time.Time   `json:"synced_at,omitzero"` // end of the last round of copying
	NotCopied []NotCopied `json:"not_copied,omitzero"`
}

// NotCopied is an object, or a whole kind, that could not be copied from a peer.
type NotCopied struct {
	Kind   string `json:"kind"`
	Key    string `json:"key,omitzero"`
	Reason string `json:"reason"`
}

// RegionStats is the size and the load of a region. A peer counts only the VMs of tenants that the caller may reach.
type RegionStats struct {
	Name                 string `json:"name"`
	Nodes                int    `json:"nodes"`
	NodesUp              int    `json:"nodes_up"`
	VMs                  int    `json:"vms"`
	VMsRunning           int    `json:"vms_running"`
	CapacityVMs          int    `json:"capacity_vms,omitzero"`
	CPUs                 int    `json:"cpus"`
	CPUsAllocated        int    `json:"cpus_allocated"`
	MemoryBytes          int64  `json:"memory_bytes"`
	MemoryAllocatedBytes int64  `json:"memory_allocated_bytes"`
}

// RegionNames are the local names of all regions.
type RegionNames struct {
	Own string   `json:"own"`
	All []string `json:"all"`
}
