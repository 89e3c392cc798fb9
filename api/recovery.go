package api

import (
	"fmt"
	"slices"
	"time"
)

// The classes of hosts: what keeps their guests from running on when nobody
// hears of the host any more.
const (
	HostClassA = "A" // a watchdog, and a storage that can shut the host out
	HostClassB = "B" // a watchdog
	HostClassC = "C" // a storage that can shut the host out
	HostClassD = "D" // neither: no automatic failover
)

// Class is the host's class.
func (n *Node) Class() string {
	if n.HostClass == "" {
		return HostClassD
	}
	return n.HostClass
}

// ClassWithStorage is the class of a host once it is known whether storage that it
// uses can shut it out.
func ClassWithStorage(class string, fences bool) string {
	watched := class == HostClassA || class == HostClassB
	switch {
	case watched && fences:
		return HostClassA
	case watched:
		return HostClassB
	case fences:
		return HostClassC
	}
	return HostClassD
}

// FailoverTimes are what a node has registered with for its epoch: how long its guests may
// go on when nobody hears of it, and so how long the leader waits until it gives them to
// others. Of a node that tells none they are those of the profile "default".
type FailoverTimes struct {
	Profile  string        `json:"profile,omitzero"`     // whose times they are: default, fast, watchdog-5s or slow; empty: the node's own
	Renew    time.Duration `json:"renew_ns,omitzero"`    // between two renewals of its lease
	Lease    time.Duration `json:"lease_ns,omitzero"`    // that a renewal is good for
	Watchdog time.Duration `json:"watchdog_ns,omitzero"` // after which a host that stands still is reset, as it was read back; 0: no watchdog
	Expiry   time.Duration `json:"expiry_ns,omitzero"`   // of silence, until it is given up
	Warning  string        `json:"warning,omitzero"`     // what is safe and not calm
}

// Guard is what keeps a VM of that HA mode from running on here while it runs
// elsewhere: HALease, HAStorage, or empty. Without a guard only an operator moves it.
func (n *Node) Guard(mode string) string {
	class := n.Class()
	switch {
	case mode == HALease && (class == HostClassA || class == HostClassB),
		mode == HAStorage && (class == HostClassA || class == HostClassC):
		return mode
	}
	return ""
}

// UnfencedDisk says which disk of a VM cannot be taken from the host once that is lost, and
// why, or that there is none to be taken: then nothing tells a guest that goes on there from
// the next one. Empty: all can be. volume finds a volume by its key.
func (n *Node) UnfencedDisk(vm *VM, volume func(key string) *Volume) string {
	fenced := false
	for _, d := range vm.Disks {
		v := volume(Key(vm.Tenant, d.Volume))
		if v == nil {
			continue // the VM does not start without it
		}
		i := slices.IndexFunc(n.Pools, func(p PoolStatus) bool { return p.Pool == v.Pool })
		if i >= 0 && n.Pools[i].Fences {
			fenced = fenced || !d.ReadOnly
			continue
		}
		text := fmt.Sprintf("its disk %s is in pool %s, which does not support storage fencing", d.Name, v.Pool)
		if i >= 0 && n.Pools[i].FencesText != "" {
			text += ": " + n.Pools[i].FencesText
		}
		return text
	}
	if !fenced {
		return "it has no writable disk that storage could fence"
	}
	return ""
}

// Recovery says that a VM lost its host, until it is given another.
type Recovery struct {
	From      string    `json:"from"`              // the node that had it
	FromEpoch uint64    `json:"from_epoch"`        // that ended
	Unfenced  bool      `json:"unfenced,omitzero"` // the storage has yet to shut that node out
	Since     time.Time `json:"since"`
}

// StorageHoldersMax is how many holders of an instance are kept.
const StorageHoldersMax = 256

// StorageHolder is what a storage knows a guest by that has a disk open there. It is
// another one for each start.
type StorageHolder struct {
	Pool string `json:"pool"`
	Name string `json:"name"`
}

// FenceArgs are the arguments of a vm.fence task: whom a VM waits to be shut out.
type FenceArgs struct {
	Gen       uint64 `json:"gen"` // of the instance
	From      string `json:"from"`
	FromEpoch uint64 `json:"from_epoch"`
}

// Awaited reports whether the instance still waits for that.
func (a FenceArgs) Awaited(i *Instance) bool {
	return i != nil && i.Gen == a.Gen && i.Recovery != nil && i.Recovery.Unfenced && i.Recovery.From == a.From && i.Recovery.FromEpoch == a.FromEpoch
}
