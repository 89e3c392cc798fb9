// Package claims keeps frozen guests alive until another node needs their disks. Their file locks would block a new owner, so the
// supervisor kills them at the expiry time, unless their agent sees in each of their shared pools that the lease has not expired.
//
// A node whose lease runs out creates the directory leases/NODE-ID in the pool, and keeps touching it. The other nodes remove it
// once the node is fenced. A touch always reaches the server, whereas a lookup can be answered from a cache. Safety does not depend
// on any of this, because the guests are frozen.
package claims

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

const (
	markersDir = "leases"

	watchInterval = 100 * time.Millisecond
	markBefore    = 2 * time.Second // the end of the lease
	touchValid    = 2 * time.Second
	spareAgain    = 500 * time.Millisecond
	claimAgain    = 5 * time.Second // a delayed request may have created a marker after its removal
)

// Engine is one node's part. Its calls to file systems can hang, so nothing waits for them; there is at most one for each path.
type Engine struct {
	Node      string
	State     func() *fsm.View
	LeaseLeft func() time.Duration
	// Spare tells the supervisor which VMs to keep, in the order of their IDs. It is repeated while there are any.
	Spare func(vms []string)

	busy    sync.Map // by path
	touched sync.Map // by the path of a marker: when the last touch began, unless it has failed
}

func marker(pool *api.Pool, node *api.Node) string {
	return filepath.Join(pool.Path, markersDir, node.ID)
}

func sharedDirectory(pool *api.Pool) bool { return pool.Driver == api.PoolDir && pool.Shared }

func (e *Engine) start(path string, work func()) {
	if _, running := e.busy.LoadOrStore(path, true); running {
		return
	}
	go func() {
		defer e.busy.Delete(path)
		work()
	}()
}

// Watch spares this node's guests while it cannot renew its lease, until ctx ends.
func (e *Engine) Watch(ctx context.Context) {
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	var told []string
	var toldAt time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		vms := e.unclaimed()
		if !slices.Equal(vms, told) || len(vms) > 0 && time.Since(toldAt) >= spareAgain {
			e.Spare(vms)
			told = vms
			toldAt = time.Now()
		}
	}
}

func (e *Engine) unclaimed() (vms []string) {
	left := e.LeaseLeft()
	if left >= markBefore {
		return nil
	}
	view := e.State()
	self := fsm.Nodes.Get(view, e.Node)
	if self == nil || len(self.PeerLease.Guarantors) == 0 {
		return nil
	}
	free := map[string]bool{} // by pool
	for i := range fsm.Instances.By(view, "owner", e.Node) {
		spared := i.Guard == api.HALease
		for _, pool := range poolsOf(view, i) {
			if _, known := free[pool.Name]; !known {
				free[pool.Name] = e.unclaimedIn(pool, self, left > 0)
			}
			spared = spared && free[pool.Name]
		}
		if spared {
			vms = append(vms, i.Name)
		}
	}
	slices.Sort(vms)
	return vms
}

func poolsOf(view *fsm.View, i *api.Instance) (pools []*api.Pool) {
	for vm := range fsm.VMs.By(view, fsm.IndexObjectID, i.Name) {
		for _, d := range vm.Disks {
			volume := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume))
			if volume == nil || d.ReadOnly {
				continue
			}
			if pool := fsm.Pools.Get(view, volume.Pool); pool != nil {
				pools = append(pools, pool)
			}
		}
	}
	return pools
}

// unclaimedIn reports whether a frozen guest may keep its disks in a pool. Only a node that still has its lease may create a marker.
func (e *Engine) unclaimedIn(pool *api.Pool, self *api.Node, leased bool) bool {
	if !sharedDirectory(pool) {
		return pool.Driver != api.PoolSAN // there, a frozen QEMU that is asked to end would write its tables
	}
	path := marker(pool, self)
	e.start(path, func() {
		began := time.Now()
		if leased && mounted(self, pool) {
			_ = os.Mkdir(filepath.Dir(path), 0o700) // the touch shows whether it exists
			_ = os.Mkdir(path, 0o700)
		}
		if unix.Utimes(path, nil) != nil {
			began = time.Time{}
		}
		e.touched.Store(path, began)
	})
	last, ok := e.touched.Load(path)
	return ok && time.Since(last.(time.Time)) < touchValid
}

func mounted(node *api.Node, pool *api.Pool) bool {
	return slices.ContainsFunc(node.Pools, func(s api.PoolStatus) bool { return s.Pool == pool.Name && s.Reason == "" })
}

// Claim removes the markers of fenced nodes from the pools of this one, until ctx ends.
func (e *Engine) Claim(ctx context.Context) {
	for ctx.Err() == nil {
		view := e.State()
		var again <-chan time.Time
		for n := range fsm.Nodes.All(view) {
			if n.Lease == api.NodeFenced && n.Name != e.Node && !n.ConfirmedOff && len(n.Pools) > 0 {
				e.claimFrom(view, n)
				again = time.After(claimAgain)
			}
		}
		select {
		case <-ctx.Done():
		case <-again:
		case <-fsm.Nodes.Watch(view):
		}
	}
}

func (e *Engine) claimFrom(view *fsm.View, node *api.Node) {
	for pool := range fsm.Pools.All(view) {
		if !sharedDirectory(pool) || !pool.On(e.Node) || !pool.On(node.Name) {
			continue
		}
		path := marker(pool, node)
		e.start(path, func() {
			for _, dir := range []string{pool.Path, filepath.Dir(path)} { // so that the kernel forgets that a name was missing
				_ = unix.Statx(unix.AT_FDCWD, dir, unix.AT_STATX_FORCE_SYNC, unix.STATX_MTIME, &unix.Statx_t{})
			}
			_ = unix.Rmdir(path) // another node may have done that
		})
	}
}
