package api

import (
	"fmt"
	"strings"
	"time"
)

// StateUnknown is shown in place of an instance's state while its node is unreachable. It is never stored:
// Instance.State remains the node's last report.
const StateUnknown = "unknown"

// Unreachable reports whether the node's last reports about its VMs may be out of date.
func (m *Member) Unreachable() bool { return m.Silent || m.Lease == NodeFenced }

// Unreachable is the set of the names of unreachable nodes.
func (s *ClusterStatus) Unreachable() map[string]bool {
	names := map[string]bool{}
	for i := range s.Members {
		if s.Members[i].Unreachable() {
			names[s.Members[i].Name] = true
		}
	}
	return names
}

// Protection counts the VMs that high availability covers. Quorum and spare capacity are in Survival.
type Protection struct {
	VMs        int `json:"vms"`         // that are powered on and have a node
	Protected  int `json:"protected"`   // of these, restarted on another node automatically if quorum and capacity allow
	LocalDisks int `json:"local_disks"` // of these, bound to their node by a local disk
	Restricted int `json:"restricted"`  // of these, without local disks, but no other node meets their requirements

	Standbys int           `json:"standbys,omitzero"` // of the protected VMs, those that would start from a standby
	Loss     time.Duration `json:"loss_ns,omitzero"`  // the longest span of writes that one of those could lose
}

// Text is the protection in one line, e.g. "1 of 3 VMs; 2 on local disks".
func (p *Protection) Text() string {
	if p.VMs == 0 {
		return "no VM is powered on"
	}
	text := fmt.Sprintf("%d of %s", p.Protected, vmCount(p.VMs))
	if p.Standbys > 0 {
		text += fmt.Sprintf("; %d by a standby, losing up to %s", p.Standbys, TimeSpan(p.Loss))
	}
	if p.LocalDisks > 0 {
		text += fmt.Sprintf("; %d on local disks", p.LocalDisks)
	}
	if p.Restricted > 0 {
		text += fmt.Sprintf("; %d with no other eligible node", p.Restricted)
	}
	return text
}

// QuorumText says in one line whether the cluster keeps its quorum when nodes fail.
func QuorumText(all []Survival) string {
	return eachFailure(all, "lost if the only node fails", func(s Survival) string {
		if s.Quorum {
			return "kept"
		}
		return "lost"
	})
}

// CapacityText says in one line whether the remaining nodes have room for the VMs.
func CapacityText(all []Survival) string {
	return eachFailure(all, "none, there is no other node", func(s Survival) string {
		switch {
		case !s.Known:
			return "unknown"
		case s.NoRoom > 0 && s.NoRoomLocal > 0:
			return fmt.Sprintf("no room for %s and %d on local disks", vmCount(s.NoRoom), s.NoRoomLocal)
		case s.NoRoomLocal > 0:
			return "no room for " + vmCount(s.NoRoomLocal) + " on local disks"
		case s.NoRoom > 0:
			return "no room for " + vmCount(s.NoRoom)
		}
		return "enough"
	})
}

func eachFailure(all []Survival, alone string, outcome func(Survival) string) string {
	if len(all) == 0 {
		return alone
	}
	var parts []string
	for _, s := range all {
		when := fmt.Sprintf(" if %d nodes fail", s.Nodes)
		if s.Nodes == 1 {
			when = " if 1 node fails"
		}
		parts = append(parts, outcome(s)+when)
	}
	return strings.Join(parts, ", ")
}
