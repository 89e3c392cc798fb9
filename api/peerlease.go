package api

import (
	"cmp"
	"slices"
	"time"
)

const (
	unmanagedLimitDefault = 5 * time.Minute
	unmanagedLimitMin     = 10 * time.Second
	unmanagedLimitMax     = 7 * 24 * time.Hour

	// GuarantorsMax leaves room for voters that are being replaced.
	GuarantorsMax = 2 * VotersMax
)

// Why a node takes no part in peer leases.
const (
	PeerNoSupervisor  = "no_supervisor"  // none is running
	PeerOldSupervisor = "old_supervisor" // it is from a release without peer leases
	PeerPortFailed    = "port_failed"    // it cannot open its UDP port
)

// PeerLease is a node's part in peer leases, with which supervisors renew leases among themselves.
type PeerLease struct {
	Port int `json:"port,omitzero"` // UDP port of its supervisor
	// IDs of the nodes of which a majority can renew its lease; half of them must consent before it expires
	Guarantors  []string `json:"guarantors,omitzero"`
	Unreachable []string `json:"unreachable,omitzero"` // names of guarantors that are up, but do not renew its lease
	Problem     string   `json:"problem,omitzero"`     // why it takes no part: no_supervisor, old_supervisor or port_failed
	Detail      string   `json:"detail,omitzero"`      // the error behind the problem
}

// Equal reports whether all fields are the same.
func (p *PeerLease) Equal(other *PeerLease) bool {
	return p.Port == other.Port && p.Problem == other.Problem && p.Detail == other.Detail &&
		slices.Equal(p.Guarantors, other.Guarantors) && slices.Equal(p.Unreachable, other.Unreachable)
}

// Absence describes a node whose agent has stopped renewing its lease, but whose guarantors do not let the lease expire.
type Absence struct {
	Since time.Time `json:"since"` // when the leader noticed it
	Seq   uint64    `json:"seq"`   // of the agent's last renewal
	// its supervisor still renews the lease, so its VMs keep running
	Unmanaged bool `json:"unmanaged,omitzero"`
	// why its guarantors were told to stop renewing: requested, limit or needs_agent; empty: they were not
	Failover string `json:"failover,omitzero"`
	// names of the guarantors that do not answer, if the lease cannot expire without them
	Awaiting []string `json:"awaiting,omitzero"`
}

// Why the lease of an unmanaged node is being ended.
const (
	FailoverRequested  = "requested"   // by an operator
	FailoverAtLimit    = "limit"       // unmanaged_limit has passed
	FailoverNeedsAgent = "needs_agent" // one of its VMs does not work without the agent
)

// Unmanaged reports whether the node's agent is away while its VMs keep running.
func (n *Node) Unmanaged() bool {
	return n.Lease == NodeLive && n.Absence != nil && n.Absence.Unmanaged
}

// AcceptsWork reports whether the node holds its lease, and its agent is not known to be away.
func (n *Node) AcceptsWork() bool { return n.Lease == NodeLive && n.Absence == nil }

// UnmanagedFor is the effective value of unmanaged_limit.
func (c Config) UnmanagedFor() time.Duration { return cmp.Or(c.UnmanagedLimit, unmanagedLimitDefault) }

func (c *Config) checkPeerLeases(p *problems) {
	if limit := c.UnmanagedFor(); limit < unmanagedLimitMin || limit > unmanagedLimitMax {
		_ = p.add("unmanaged_limit_ns", "is %v", limit).Allow("10s to 7d, or 0 for 5m")
	}
}
