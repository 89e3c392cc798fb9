package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

const (
	keyVolumes = "volumes/" // + name of the pool

	// localChecks is how often a local directory pool is checked in one resync interval. Listing
	// any other pool runs a program or crosses the network, and happens once.
	localChecks = 12
)

// addVolumeChecks queues a check of the volumes in every pool of this node, or only in its local directories.
func (a *Agent) addVolumeChecks(all bool) {
	for p := range fsm.Pools.All(a.view()) {
		if p.On(a.config.Name) && (all || p.Files() && !p.SeenByAll()) {
			a.queue.add(keyVolumes + p.Name)
		}
	}
}

// checkVolumes compares the volumes in a pool with their rows. It reports those whose file is missing or
// damaged, and reclaims lost ones whose file is there. It changes no file.
func (a *Agent) checkVolumes(ctx context.Context, pool string) error {
	view := a.view() // before the listing: a volume that is ready here had its file by then
	if !a.isSynced() || view.ClusterVersion() < fsm.VersionReclaim {
		return nil
	}
	var rows []*api.Replica
	for r := range fsm.Replicas.By(view, "pool", pool) {
		if fsm.Checks(r, a.config.Name) || fsm.MayReclaim(view, r, a.config.Name) {
			rows = append(rows, r)
		}
	}
	if len(rows) == 0 && len(measuredVolumes(view, pool, a.config.Name)) == 0 {
		return nil
	}
	if rows = a.changedVolumes(ctx, view, pool, rows, nil); len(rows) == 0 {
		return nil
	}
	// A rollback or a clone replaces a file. Look again while nothing on this node works on the volumes.
	var idle []*api.Replica
	for _, r := range rows {
		if release, _ := a.claims.take(leftoverClaim, r.OfID); release != nil {
			defer release()
			idle = append(idle, r)
		}
	}
	var all []error
	a.changedVolumes(ctx, view, pool, idle, func(r *api.Replica, check fsm.ReplicaCheck) {
		all = append(all, a.reportCheck(ctx, r, check))
	})
	return errors.Join(all...)
}

// changedVolumes lists the pool and returns the rows that disagree with it, calling report, unless nil,
// for each. The first listing, which has no report, also records the used space.
// A pool that cannot be listed says nothing about its volumes; its status shows the error.
func (a *Agent) changedVolumes(ctx context.Context, view *fsm.View, pool string, rows []*api.Replica,
	report func(*api.Replica, fsm.ReplicaCheck),
) (changed []*api.Replica) {
	storage, spec, err := poolToRead(a, view, pool)
	var listed []plugins.Stored
	if err == nil {
		listed, err = storage.List(ctx, spec)
	}
	if err != nil {
		a.log.Debug("cannot check the volumes of a pool", "pool", pool, "error", err)
		return nil
	}
	found := map[string]plugins.Stored{}
	for _, s := range listed {
		if s.Kind == api.KindVolume {
			found[s.ID] = s
		}
	}
	if report == nil {
		recordUsage(ctx, a, view, pool, found)
	}
	for _, r := range rows {
		s, exists := found[r.OfID]
		check := fsm.ReplicaCheck{Replica: r.Name, Revision: r.Modified, SizeBytes: s.SizeBytes, UsedBytes: s.UsedBytes}
		switch {
		case !exists:
			check.Problem = fmt.Sprintf("its file is missing from pool %s on node %s", pool, a.config.Name)
		case s.Damage != "":
			check.Problem = printable(fmt.Sprintf("its file %s is damaged: %s", s.Source.Path, s.Damage))
		}
		usable := check.Problem == ""
		if usable && r.State == api.ReplicaLost || !usable && r.Node == a.config.Name && r.Reason != check.Problem {
			if changed = append(changed, r); report != nil {
				report(r, check)
			}
		}
	}
	return changed
}

func (a *Agent) reportCheck(ctx context.Context, r *api.Replica, check fsm.ReplicaCheck) error {
	if check.Node, check.Epoch = a.config.Name, a.epoch(); check.Epoch == 0 {
		return errUnregistered
	}
	a.stored.drop(r.OfID)
	var err error
	a.apart(func() { _, err = a.propose(ctx, fsm.CheckReplica.Entry(check)) })
	switch {
	case api.CodeOf(err) == api.CodeConflict:
		return nil // the row has changed; the next check starts from the new one
	case err != nil:
		return err
	case check.Problem != "":
		a.log.Error("a volume is lost", "volume", r.Of, "reason", check.Problem)
	default:
		a.log.Info("a lost volume was reclaimed", "volume", r.Of, "pool", r.Pool)
	}
	return nil
}
