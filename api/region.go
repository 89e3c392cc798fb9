package api

import (
	"net"
	"slices"
	"strings"
	"time"
)

// What a region can allow a peer.
const (
	AllowView      = "view"      // the peer's users may read
	AllowOperate   = "operate"   // they may also make changes, and the peer may ask for a failover to itself
	AllowReplicate = "replicate" // the peer may store recovery points here, and fail over to this region
	AllowWitness   = "witness"   // the peer may use this region as the witness of automatic failovers
)

// The states of a peer.
const (
	RegionUnknown     = "unknown"
	RegionHealthy     = "healthy"
	RegionDegraded    = "degraded" // it answers, but slowly or without a quorum
	RegionUnreachable = "unreachable"
	RegionRecovering  = "recovering" // it has just begun to answer again
)

// Limits of regions.
const (
	RegionsMax         = 32
	RegionAddressesMax = 16
	RegionInvitesMax   = 32
	RegionInviteLife   = time.Hour
	RegionCAMax        = 16 << 10
)

// LabelFromRegion marks an object that is a copy of one in another region. Its value is that region's name.
const LabelFromRegion = "debvisor/from-region"

// Region is one debvisor cluster: this one, which Config.Region names, or a peer under its local name.
type Region struct {
	Meta
	Description string `json:"description,omitzero"`
	Location    string `json:"location,omitzero" since:"2"`
	CapacityVMs int    `json:"capacity_vms,omitzero" since:"2"` // how many VMs it is meant to hold; 0: not stated

	ClusterID string   `json:"cluster_id,omitzero" since:"2"` // of a peer; empty: this cluster
	Addresses []string `json:"addresses,omitzero" since:"2"`  // HOST:PORT of its voters
	CA        string   `json:"ca,omitzero" since:"2"`         // its CA certificate, PEM; the key is what is trusted

	Allow   []string `json:"allow,omitzero" since:"2"`                   // what the peer may do here: view, operate, replicate, witness
	Tenants []string `json:"tenants,omitzero" since:"2" refers:"tenant"` // that it may reach; default: all
	Sync    []string `json:"sync,omitzero" since:"2"`                    // kinds of objects that are copied from the peer
	// backup store for its recovery points; default: from-NAME, created when needed
	Store string `json:"store,omitzero" since:"2" refers:"backup_store"`

	State      string    `json:"state,omitzero" since:"2"` // healthy, degraded, unreachable, recovering or unknown
	Reason     string    `json:"reason,omitzero" since:"2"`
	StateSince time.Time `json:"state_since,omitzero" since:"2"`
}

// Allows reports whether the peer may do something here, in a tenant if one is named. Operate includes view.
func (r *Region) Allows(what, tenant string) bool {
	return (slices.Contains(r.Allow, what) || what == AllowView && slices.Contains(r.Allow, AllowOperate)) && r.Reaches(tenant)
}

// Reaches reports whether the peer's permissions extend to a tenant.
func (r *Region) Reaches(tenant string) bool {
	return tenant == "" || len(r.Tenants) == 0 || slices.Contains(r.Tenants, tenant)
}

// StoreName is the backup store that holds the peer's recovery points.
func (r *Region) StoreName() string {
	if r.Store != "" {
		return r.Store
	}
	name := "from-" + r.Name
	return strings.TrimRight(name[:min(len(name), NameLengthMax)], "-")
}

// SyncedKinds are the kinds that can be copied from a peer, in the order in which they are copied.
func SyncedKinds() []string {
	return []string{KindRole, KindNetwork, KindFirewall, KindImage, KindBackupPolicy}
}

// Validate implements Object.
func (r *Region) Validate() error {
	var p problems
	r.check(&p, false)
	checkText(&p, "description", r.Description, TextLengthMax)
	checkText(&p, "location", r.Location, TextLengthMax)
	checkText(&p, "reason", r.Reason, TextLengthMax)
	if r.CapacityVMs < 0 {
		_ = p.add("capacity_vms", "is %d", r.CapacityVMs).Allow("0 or more")
	}
	if r.ClusterID == "" {
		if r.CA != "" || r.Store != "" || len(r.Addresses)+len(r.Allow)+len(r.Tenants)+len(r.Sync) > 0 {
			_ = p.add("allow", "is for peers, and this is the cluster's own region").Allow("description, location and capacity_vms")
		}
		return p.err()
	}
	if !IsUUID(r.ClusterID) || r.CA == "" || len(r.CA) > RegionCAMax {
		_ = p.add("cluster_id", "a peer needs a cluster ID and a CA certificate of at most %d bytes", RegionCAMax)
	}
	if n := len(r.Addresses); n == 0 || n > RegionAddressesMax {
		_ = p.add("addresses", "has %d entries", n).Allow("1 to %d", RegionAddressesMax)
	}
	for _, a := range r.Addresses {
		if host, port, err := net.SplitHostPort(a); err != nil || host == "" || port == "" || a != CleanText(a, TextLengthMax) {
			_ = p.add("addresses", "has %q", CleanText(a, NameLengthMax)).Allow("HOST:PORT")
		}
	}
	checkAllowed(&p, r.Allow, r.Tenants)
	checkSet(&p, "sync", r.Sync, SyncedKinds()...)
	if r.Store != "" {
		p.addErr(CheckName("store", r.Store))
	}
	checkOneOf(&p, "state", r.State, "", RegionUnknown, RegionHealthy, RegionDegraded, RegionUnreachable, RegionRecovering)
	return p.err()
}

func checkAllowed(p *problems, allow, tenants []string) {
	checkSet(p, "allow", allow, AllowView, AllowOperate, AllowReplicate, AllowWitness)
	checkReach(p, tenants, nil)
}

// checkSet accepts each of the values at most once.
func checkSet(p *problems, field string, set []string, values ...string) {
	for i, s := range set {
		if !slices.Contains(values, s) || slices.Contains(set[:i], s) {
			_ = p.add(field, "has %q", CleanText(s, NameLengthMax)).Allow("each at most once: %s", joinWords(values))
			return
		}
	}
}

// RegionInvite lets one other cluster become a peer. Its name is the ID in the token.
type RegionInvite struct {
	Meta
	Hash    string    `json:"hash"`        // SHA-256 of the token's secret, in hex
	As      string    `json:"as,omitzero"` // local name of the peer; empty: its own name
	Allow   []string  `json:"allow,omitzero"`
	Tenants []string  `json:"tenants,omitzero"`
	Expires time.Time `json:"expires"`
}

// Validate implements Object.
func (i *RegionInvite) Validate() error {
	var p problems
	i.check(&p, false)
	checkText(&p, "hash", i.Hash, TextLengthMax)
	if i.As != "" {
		p.addErr(CheckName("as", i.As))
	}
	checkAllowed(&p, i.Allow, i.Tenants)
	return p.err()
}
