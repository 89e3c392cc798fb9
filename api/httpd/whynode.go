package httpd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/peerlease"
)

// nodeTold are the fields of a node whose changes are told in words, with all that is below
// them. What the words leave out is no reason for anything, such as free space.
var nodeTold = []string{"address", "board", "capacity", "cluster_version", "cpu_models", "epoch", "failover", "hardware", "host_class",
	"host_class_reason", "hypervisor", "lease", "lost", "maintenance", "network", "pools", "registered_at",
	"unschedulable", "version", "voter", "absence", "peer_lease"}

// node tells of what became of a node, and of what it has reported.
func (s *story) node(r *api.Record, res resourceOf, c *api.Change) {
	switch {
	case len(c.Before) == 0:
		s.add(r, "%s joined the cluster", c.Key)
		return
	case len(c.After) == 0:
		s.change(r, c)
		return
	}
	was, is := service.Sides[api.Node](c)
	said := slices.Concat(nodeLife(&was, &is), nodeAbsence(&was, &is), nodeDuty(&was, &is), nodeMachine(&was, &is))
	if fields, err := Fields(res.show(c.Before), res.show(c.After)); err == nil {
		fields = slices.DeleteFunc(fields, func(f api.FieldChange) bool {
			end := strings.IndexAny(f.Field+".", ".[")
			return slices.Contains(nodeTold, f.Field[:end])
		})
		if len(fields) > 0 {
			said = append(said, "was changed "+service.ByText(r)+": "+fieldsText(fields))
		}
	}
	for _, text := range said {
		s.add(r, "%s %s", is.Name, text)
	}
}

// nodeLife says that a node came, or was lost.
func nodeLife(was, is *api.Node) (said []string) {
	switch {
	case is.Epoch != was.Epoch:
		text := fmt.Sprintf("registered at %s (registration %d)", is.Address, is.Epoch)
		if is.Failover.Expiry > 0 && !is.Witness {
			text += fmt.Sprintf(": it is declared lost after %s without contact", spanText(is.Failover.Expiry))
		}
		said = append(said, text)
	case is.Lost && !was.Lost:
		said = append(said, "was declared lost: it is unreachable")
	case is.Lease != was.Lease && is.Lease != api.NodeLive:
		said = append(said, "went offline")
	case was.Lost && !is.Lost:
		said = append(said, "was confirmed powered off")
	}
	if is.Version != was.Version {
		said = append(said, "runs version "+is.Version)
	}
	return said
}

// nodeAbsence says that a node has become unmanaged, and how that ended.
func nodeAbsence(was, is *api.Node) (said []string) {
	failingOver := func(n *api.Node) bool { return n.Absence != nil && n.Absence.Failover != "" }
	switch {
	case failingOver(is) && !failingOver(was):
		said = append(said, "began to fail over without its agent, because "+peerlease.FailoverReason(is.Absence))
	case is.Unmanaged() && !was.Unmanaged():
		said = append(said, "became unmanaged: its agent is away, and its VMs keep running")
	case was.Unmanaged() && is.AcceptsWork():
		said = append(said, "is managed again")
	}
	return said
}

// nodeState is the word with which the explanation of a node opens.
func nodeState(n *api.Node) string {
	switch {
	case n.Lost:
		return "unreachable"
	case n.Unmanaged():
		return "unmanaged"
	}
	return n.Lease
}

// nodeDuty says what a node is there for.
func nodeDuty(was, is *api.Node) (said []string) {
	switch {
	case is.Voter != was.Voter:
		said = append(said, either(is.Voter, "became a voter", "became a non-voter"))
	case is.Voter && is.Unheard != was.Unheard:
		said = append(said, either(is.Unheard, "is unreachable from the leader", "is reachable from the leader"))
	}
	if is.Unschedulable != was.Unschedulable || is.Maintenance != was.Maintenance {
		said = append(said, either(is.Unschedulable, "was cordoned", "was uncordoned")+service.ReasonText(is.Maintenance))
	}
	return said
}

var fencingTexts = map[string]string{
	api.HostClassA: "can be fenced by its watchdog and its storage",
	api.HostClassB: "can be fenced by its watchdog",
	api.HostClassC: "can be fenced by its storage",
	api.HostClassD: "cannot be fenced by a watchdog or its storage",
}

// nodeMachine says what a node has found of its machine.
func nodeMachine(was, is *api.Node) (said []string) {
	if is.Capacity != was.Capacity {
		said = append(said, fmt.Sprintf("has %d CPUs and %s of memory", is.Capacity.CPUs, api.FormatSize(is.Capacity.MemoryBytes)))
	}
	if now := is.Hardware; now.Cores > 0 && (now.Cores != was.Hardware.Cores || now.Sockets != was.Hardware.Sockets) {
		said = append(said, fmt.Sprintf("has %d physical cores in %d %s", now.Cores, now.Sockets, either(now.Sockets == 1, "socket", "sockets")))
	}
	if was.Hardware.Fingerprint != "" && is.Hardware.Fingerprint != was.Hardware.Fingerprint {
		said = append(said, "has a different hardware fingerprint")
	}
	if now, before := is.Hypervisor, was.Hypervisor; now.Healthy != before.Healthy || now.Reason != before.Reason {
		said = append(said, either(now.Healthy, "has a healthy hypervisor", "has an unhealthy hypervisor")+service.ReasonText(now.Reason))
	}
	if class := cmp.Or(is.HostClass, api.HostClassD); class != cmp.Or(was.HostClass, api.HostClassD) || is.HostClassText != was.HostClassText {
		said = append(said, fencingTexts[class]+service.ReasonText(is.HostClassText))
	}
	if is.Network.Reason != was.Network.Reason {
		said = append(said, either(is.Network.Reason == "", "meets the networking requirements", "does not meet the networking requirements")+
			service.ReasonText(is.Network.Reason))
	}
	for _, one := range is.Network.Problems {
		if !slices.Contains(was.Network.Problems, one) {
			said = append(said, "cannot provide network "+one.Network+service.ReasonText(one.Reason))
		}
	}
	for _, pool := range is.Pools {
		at := slices.IndexFunc(was.Pools, func(p api.PoolStatus) bool { return p.Pool == pool.Pool })
		now, before := cmp.Or(pool.Reason, pool.Warning), ""
		if at >= 0 {
			before = cmp.Or(was.Pools[at].Reason, was.Pools[at].Warning)
		}
		if now != before {
			said = append(said, "reports pool "+pool.Pool+" as "+cmp.Or(now, "healthy again"))
		}
	}
	if is.Board != was.Board && !is.Board.At.IsZero() {
		said = append(said, "has a BMC that "+either(is.Board.Reason == "", "reports power "+is.Board.Power,
			"is unreachable"+service.ReasonText(is.Board.Reason)))
	}
	return said
}

func either(fact bool, yes, no string) string {
	if fact {
		return yes
	}
	return no
}
