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

// FailoverTimes are the timings that a node registered for its epoch. They determine how long its VMs may run while it is
// unreachable, and so how long the leader waits before it recovers them. A node that reports none uses the profile "default".
type FailoverTimes struct {
	Profile  string        `json:"profile,omitzero"`     // timing profile: default, fast, watchdog-5s or slow; empty: custom timings
	Renew    time.Duration `json:"renew_ns,omitzero"`    // interval between lease renewals
	Lease    time.Duration `json:"lease_ns,omitzero"`    // duration of a lease
	Watchdog time.Duration `json:"watchdog_ns,omitzero"` // watchdog timeout, as read back from the device; 0: no watchdog
	Expiry   time.Duration `json:"expiry_ns,omitzero"`   // time without a renewal after which the node is declared lost
	Warning  string        `json:"warning,omitzero"`     // set if the timings are safe but can pause VMs unnecessarily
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

// Recovery is set from the loss of a VM's host until the VM is placed on another node.
type Recovery struct {
	From      string    `json:"from"`              // the lost node
	FromEpoch uint64    `json:"from_epoch"`        // its last epoch
	Unfenced  bool      `json:"unfenced,omitzero"` // storage fencing of that node has not finished
	Since     time.Time `json:"since"`
}

// StorageHoldersMax is how many holders of an instance are kept.
const StorageHoldersMax = 256

// StorageHolder is the identity under which a VM has a disk open on storage that supports fencing. It changes with each start.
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
