package trash

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// planNotes replaces the bookkeeping rows of the trash in a plan with what becomes of the data.
func planNotes(_ service.Caller, plan *service.Plan) error {
	if purged := fsm.Trash.Len(plan.Before) - fsm.Trash.Len(plan.After); purged > api.TrashItemsMax/2 {
		plan.Add(plannote.Warning("long_entry", "purging %d deleted VMs and volumes at once can pause VMs with HA; "+
			"first purge them from the trash, or let them expire", purged))
	}
	plan.Hide(func(c api.Change) bool {
		switch c.Kind {
		case api.KindReplica:
			was, is := fsm.Replicas.Get(plan.Before, c.Key), fsm.Replicas.Get(plan.After, c.Key)
			return was != nil && is != nil && !is.Delete && was.Trashed != is.Trashed
		case api.KindTrash:
			was := fsm.Trash.Get(plan.Before, c.Key)
			return c.Action() != "delete" || was != nil && exists(plan.After, was.Kind, was.OfID)
		}
		return false
	})
	for _, c := range plan.Changes {
		was, _ := service.Sides[api.Meta](&c)
		if c.Kind != api.KindVM && c.Kind != api.KindVolume || len(c.After) > 0 {
			continue
		}
		if item := fsm.TrashOf(plan.After, c.Kind, was.Tenant, was.ID); item != nil {
			plan.Trashed = append(plan.Trashed, c.Kind+"/"+c.Key)
			plan.Add(plannote.Info("trashed", "%s %s stays in the trash until %s", c.Kind, c.Key, item.Expires.Format(time.RFC3339)).
				On(c.Kind, c.Key))
			if pool := fullPool(plan.After, item); pool != "" {
				plan.Add(plannote.Warning("pool_full", "pool %s is full, so its trash may be purged at once", pool))
			}
		} else if c.Kind == api.KindVolume {
			plan.Add(plannote.Info("data_deleted", "the data of volume %s is deleted permanently", c.Key).On(c.Kind, c.Key))
		}
	}
	return nil
}

// fullPool names the pool of an item if it is so full that the item is purged early; empty: there is space.
func fullPool(view *fsm.View, item *api.TrashItem) string {
	for r := range fsm.Replicas.By(view, "of_id", item.OfID) {
		if n := fsm.Nodes.Get(view, r.Node); n != nil && slices.ContainsFunc(n.Pools, func(s api.PoolStatus) bool {
			return s.Pool == r.Pool && s.TotalBytes > 0 &&
				(s.UsedPercent() >= fsm.Settings(view).PoolFullPercent || s.FreeBytes <= fsm.Pools.Get(view, r.Pool).ReserveBytes)
		}) {
			return r.Pool
		}
	}
	return ""
}

// exists reports whether there is a VM or volume with that ID, under any name.
func exists(view *fsm.View, kind, id string) bool {
	if kind == api.KindVM {
		return len(slices.Collect(fsm.VMs.By(view, "id_of", id))) > 0
	}
	return len(slices.Collect(fsm.Volumes.By(view, "id_of", id))) > 0
}

// DeletionText says in a history what became of a deleted object.
func DeletionText(r *api.Record, c *api.Change) string {
	was, _ := service.Sides[api.Meta](c)
	switch {
	case c.Kind == api.KindTrash && r.Op == fsm.EvictTrash.Op():
		return "was purged because its pool was full"
	case c.Kind == api.KindTrash && r.Op == fsm.ExpireTrash.Op():
		return "expired and was purged"
	case c.Kind == api.KindTrash && (r.Op == fsm.RestoreTrash.Op() || r.Op == fsm.RevertVM.Op()):
		return "was restored " + service.ByText(r)
	}
	for i := range r.Changes {
		other := &r.Changes[i]
		switch _, is := service.Sides[api.TrashItem](other); {
		case other.Kind == c.Kind && is.ID == was.ID:
			return "was renamed to " + is.Name + " " + service.ByText(r)
		case other.Kind == api.KindTrash && is.OfID == was.ID:
			return "was moved to the trash as " + is.Name + " " + service.ByText(r)
		}
	}
	return "was deleted " + service.ByText(r)
}
