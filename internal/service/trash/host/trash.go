// Package host measures the deleted volumes of a node, and purges the oldest when their pool is about to run out of space.
package host

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

const (
	interval    = 3 * time.Second
	poolTimeout = time.Minute
	remeasure   = time.Minute // a guest may write to a deleted volume until it has stopped
	removalWait = time.Minute // for files that are being removed, before more are purged
)

// New returns the service.
func New() agent.Service {
	return agent.Service{Run: func(ctx context.Context, n agent.Node) error {
		l := loop{Node: n, measured: map[string]measurement{}}
		for n.Wait(ctx, interval) {
			view := n.State().Read()
			for pool := range fsm.Pools.All(view) {
				if err := l.tend(ctx, view, pool); err != nil && ctx.Err() == nil {
					n.Log().Debug("cannot check the trash of a pool", "pool", pool.Name, "error", err)
				}
			}
		}
		return nil
	}}
}

type loop struct {
	agent.Node
	measured map[string]measurement // by pool
}

// measurement is when a pool was last measured, and the log index of its newest deleted volume then.
type measurement struct {
	at     time.Time
	newest uint64
}

func (l loop) tend(ctx context.Context, view *fsm.View, pool *api.Pool) error {
	trashed := l.trashed(view, pool)
	if !slices.ContainsFunc(trashed, func(t stored) bool { return t.replica.Node == l.Name() }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, poolTimeout)
	defer cancel()
	last, newest := l.measured[pool.Name], trashed[len(trashed)-1].item
	if last.newest != newest.Created || last.at.Before(newest.CreatedAt.Add(remeasure)) && l.ClusterTime().Sub(last.at) > remeasure {
		if err := l.measure(ctx, pool, trashed, last); err != nil {
			return err
		}
		l.measured[pool.Name] = measurement{l.ClusterTime(), newest.Created}
		return nil // the next round sees the sizes
	}
	trashed = slices.DeleteFunc(trashed, func(t stored) bool {
		return fsm.HeldForRestore(view, t.item) || fsm.TrashInUse(view, t.item) || fsm.Suspended(view, t.item.Tenant)
	})
	if len(trashed) == 0 || trashed[0].replica.Node != l.Name() || l.removing(view, pool) {
		return nil // in a shared pool, the node with the oldest volume acts
	}
	status, err := l.PoolStatus(ctx, pool.Name)
	if err != nil {
		return err
	}
	in := fsm.TrashPurge{Node: l.Name(), Epoch: l.Epoch()}
	short := shortfall(view, l.Name(), pool, status)
	for _, t := range trashed {
		if short <= 0 || t.replica.Node != l.Name() || len(in.Items) == fsm.OperationsMax {
			break
		}
		in.Items, short = append(in.Items, t.replica.Of), short-t.replica.UsedBytes
	}
	if len(in.Items) == 0 {
		return nil
	}
	if _, err = l.Propose(ctx, fsm.EvictTrash.Entry(in)); err == nil {
		l.Log().Warn("a pool is full: its oldest trash was purged", "pool", pool.Name, "items", in.Items)
	}
	return err
}

// stored is a deleted volume with its copy.
type stored struct {
	item    *api.TrashItem
	replica *api.Replica
}

// sharesSpace reports whether a copy takes from the space that a node sees, and can be removed now.
func sharesSpace(view *fsm.View, node string, pool *api.Pool, r *api.Replica) bool {
	n := fsm.Nodes.Get(view, r.Node)
	return r.Node == node || pool.SeenByAll() && n != nil && n.Lease == api.NodeLive
}

// trashed lists the deleted volumes in this node's part of a pool, oldest first.
func (l loop) trashed(view *fsm.View, pool *api.Pool) (out []stored) {
	for item := range fsm.Trash.By(view, "pool", pool.Name) {
		for r := range fsm.Replicas.By(view, "of_id", item.OfID) {
			if r.Trashed && r.State == api.ReplicaReady && sharesSpace(view, l.Name(), pool, r) {
				out = append(out, stored{item, r})
			}
		}
	}
	slices.SortStableFunc(out, func(a, b stored) int { return cmp.Compare(a.item.Created, b.item.Created) })
	return out
}

// measure records the space that this node's deleted volumes take, if that is unknown or can have changed since the last time.
func (l loop) measure(ctx context.Context, pool *api.Pool, trashed []stored, last measurement) error {
	var ids []string
	for _, t := range trashed {
		if t.item.Created > last.newest || last.at.Before(t.item.CreatedAt.Add(remeasure)) {
			ids = append(ids, t.replica.OfID)
		}
	}
	listed, err := l.FindVolumes(ctx, pool.Name, ids)
	used := map[string]int64{}
	for _, file := range listed {
		used[file.ID] = file.UsedBytes
	}
	for _, t := range trashed {
		if r := t.replica; err == nil && r.Node == l.Name() && used[r.OfID] > r.UsedBytes {
			_, err = l.Propose(ctx, fsm.SizeReplica.Entry(fsm.ReplicaSize{Replica: r.Name, Node: r.Node, Epoch: l.Epoch(), UsedBytes: used[r.OfID]}))
		}
	}
	return err
}

// removing reports whether space is about to become free anyway.
func (l loop) removing(view *fsm.View, pool *api.Pool) bool {
	for r := range fsm.Replicas.By(view, "pool", pool.Name) {
		if r.Delete && sharesSpace(view, l.Name(), pool, r) && l.ClusterTime().Sub(r.ModifiedAt) < removalWait {
			return true
		}
	}
	return false
}

// shortfall is how many bytes must be freed so that the guests of a pool do not pause, and a restore gets the space that it lacks.
func shortfall(view *fsm.View, node string, pool *api.Pool, s api.PoolStatus) int64 {
	if s.TotalBytes <= 0 || s.Reason != "" {
		return 0
	}
	wanted := fsm.TrashHeadroom(pool, s.TotalBytes)
	for r := range fsm.Replicas.By(view, "pool", pool.Name) {
		if r.State != api.ReplicaFailed || !r.NoSpace || r.Kind != api.KindVolume || !sharesSpace(view, node, pool, r) {
			continue
		}
		v, restore := fsm.Volumes.Get(view, r.Of), fsm.VolumeRestores.Get(view, r.OfID)
		if v == nil || restore == nil || restore.Update {
			continue
		}
		if needed := pool.ReserveBytes + v.SizeBytes; needed <= s.FreeBytes+fsm.TrashBytes(view, pool, node) { // else no purge helps
			wanted = max(wanted, needed)
		}
	}
	return wanted - s.FreeBytes
}
