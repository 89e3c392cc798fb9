package api

import "fmt"

// Versioned is an object or a log entry's body that may need a newer cluster version because of a value in it.
type Versioned interface {
	// NeedsVersion returns that version and the name of the feature, e.g. "the driver zfs"; zero: any version.
	NeedsVersion() (version uint32, feature string)
}

// UpgradeStatus says whether a newer cluster version can be activated.
type UpgradeStatus struct {
	Active   uint32   `json:"active"`            // cluster version
	Newest   uint32   `json:"newest"`            // highest cluster version that any node supports
	Nodes    []Member `json:"nodes"`             // with the release of each
	Blockers []string `json:"blockers,omitzero"` // why Newest cannot be activated; one phrase for each node
}

// Upgrade is the state of an upgrade. It works on the status of a node of any release.
func (s *ClusterStatus) Upgrade() UpgradeStatus {
	u := UpgradeStatus{Active: s.ClusterVersion, Newest: s.ClusterVersion, Nodes: s.Members}
	for _, m := range s.Members {
		u.Newest = max(u.Newest, m.ClusterVersion)
	}
	if u.Newest > u.Active {
		u.Blockers = s.UpgradeBlockers(u.Newest)
	}
	return u
}

// UpgradeBlockers names the nodes that prevent the activation of a cluster version. An offline
// node is one of them, because it may come back with an older binary.
func (s *ClusterStatus) UpgradeBlockers(version uint32) []string {
	var out []string
	for _, m := range s.Members {
		switch {
		case !m.Healthy:
			out = append(out, fmt.Sprintf("node %s is offline or unhealthy (%s)", m.Name, m.Reason))
		case m.ClusterVersion < version:
			out = append(out, fmt.Sprintf("node %s runs debvisor %s, which does not support cluster version %d", m.Name, m.Version, version))
		}
	}
	return out
}
