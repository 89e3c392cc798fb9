package api

import "time"

// ClusterStatus is how the cluster looks from the node that was asked.
type ClusterStatus struct {
	ClusterID      string     `json:"cluster_id"`
	Region         string     `json:"region"`
	Leader         string     `json:"leader"` // name of the leading node; empty when nobody leads
	Term           uint64     `json:"term"`
	Index          uint64     `json:"index"` // last entry that the answering node has applied
	ClusterVersion uint32     `json:"cluster_version"`
	Members        []Member   `json:"members"`
	Healthy        bool       `json:"healthy"`
	Summary        string     `json:"summary"`           // one sentence for people
	Warnings       []string   `json:"warnings,omitzero"` // what fills up, one sentence each
	Survival       []Survival `json:"survival,omitzero"` // what the loss of any one node, and of any two, would do; empty: not computed yet

	Protection *Protection `json:"protection,omitzero"` // VMs that high availability covers; nil: not computed yet, or an older release

	StateTime time.Time `json:"state_time,omitzero"` // without a leader: time of the last change that the answering node knows

	Attention     []Attention `json:"attention,omitzero"`      // what somebody should look at, the most urgent first, as far as the caller may see it
	AttentionMore int         `json:"attention_more,omitzero"` // how many others there are
	Allocation    Allocation  `json:"allocation,omitzero"`     // what there is, and how much of it is given away
}

// AttentionMax is how many things that need attention are named.
const AttentionMax = 20

// Attention is something that somebody should look at.
type Attention struct {
	Level  string `json:"level"`           // error: something does not work; warning: it soon may not
	Kind   string `json:"kind"`            // of what it is about
	Object string `json:"object,omitzero"` // its key
	Text   string `json:"text"`            // one sentence
	Next   string `json:"next,omitzero"`   // what to do about it
}

// Allocation is what the nodes have that are there, and what VMs have of it.
type Allocation struct {
	CPUs             int   `json:"cpus"`
	CPUsGiven        int   `json:"cpus_given"` // of VMs that have a place; more than there are where they are overcommitted
	MemoryBytes      int64 `json:"memory_bytes"`
	MemoryGivenBytes int64 `json:"memory_given_bytes"`
	StorageBytes     int64 `json:"storage_bytes"` // of all pools; one that several nodes share counts once
	StorageUsedBytes int64 `json:"storage_used_bytes"`
	VMs              int   `json:"vms"`
	VMsRunning       int   `json:"vms_running"`
	VMsUnknown       int   `json:"vms_unknown,omitzero"` // on unreachable nodes, or all without a leader; not counted as running
}

// Member is one node as seen by the node that was asked.
type Member struct {
	Name           string `json:"name"`
	ID             string `json:"id"`
	Address        string `json:"address"`
	Voter          bool   `json:"voter"`
	Witness        bool   `json:"witness,omitzero"`
	Leader         bool   `json:"leader"`
	Lease          string `json:"lease,omitzero"` // NodeLive or NodeFenced; empty without a leader
	Version        string `json:"version,omitzero"`
	ClusterVersion uint32 `json:"cluster_version,omitzero"` // highest that its binary understands
	Healthy        bool   `json:"healthy"`
	Reason         string `json:"reason,omitzero"`          // why it is not healthy
	LastContactMS  int64  `json:"last_contact_ms,omitzero"` // milliseconds since the answering node heard of it; 0: itself, or unknown
	Silent         bool   `json:"silent,omitzero"`          // nothing is heard of it: what it said of its VMs may be over
}

// Version is what a node tells about its binary.
type Version struct {
	Version        string `json:"version"`
	API            string `json:"api"`             // v1
	ClusterVersion uint32 `json:"cluster_version"` // active in the cluster
	Node           string `json:"node"`

	ClusterID string `json:"cluster_id,omitzero"` // ID of the cluster that answers
}
