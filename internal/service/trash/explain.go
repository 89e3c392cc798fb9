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
	lost := map[string]bool{} // objects that have a warning already
	for _, note := range plan.NoteDetails {
		if plannote.IsLoss(note) && len(note.Objects) > 0 {
			lost[note.Objects[0]] = true
		}
	}
	for _, c := range plan.Changes {
		switch {
		case c.Kind == api.KindSecret && len(c.Before) > 0:
			plan.Add(secretNotes(plan, c.Key)...)
		case len(c.After) > 0:
		case c.Kind == api.KindVM || c.Kind == api.KindVolume:
			noteDeletion(plan, &c, lost)
		case c.Kind == api.KindImage && fsm.Images.Get(plan.Before, c.Key).URL == "":
			plan.Add(plannote.Info(plannote.DataDeleted, "the file of image %s is deleted permanently", c.Key).On(c.Kind, c.Key))
		}
	}
	return nil
}

func noteDeletion(plan *service.Plan, c *api.Change, lost map[string]bool) {
	was, _ := service.Sides[api.Meta](c)
	item := fsm.TrashOf(plan.After, c.Kind, was.Tenant, was.ID)
	if item != nil && !purgedAtOnce(plan.After, item) {
		plan.Trashed = append(plan.Trashed, c.Kind+"/"+c.Key)
		plan.Add(plannote.Info("trashed", "%s %s stays in the trash until %s", c.Kind, c.Key, item.Expires.Format(time.RFC3339)).
			On(c.Kind, c.Key))
		return
	}
	if vm := fsm.VMs.Get(plan.Before, c.Key); c.Kind == api.KindVM && vm != nil && fsm.OwnDiskUnfilled(plan.Before, vm) {
		plan.Add(plannote.Warning("not_trashed", "vm %s does not go to the trash, because its restore is incomplete", c.Key).On(c.Kind, c.Key))
	}
	v := fsm.Volumes.Get(plan.Before, c.Key)
	if c.Kind != api.KindVolume || lost[c.Kind+"/"+c.Key] {
		return
	}
	code := plannote.DataDeleted
	if isCopy(plan.Before, v) {
		code = "copy_deleted"
	}
	note := plannote.Info(code, "%s", deletionText(plan, v)).On(c.Kind, c.Key)
	if item != nil {
		note.Severity = api.SeverityWarning // the user expects the trash to keep it
	}
	plan.Add(note)
}

func deletionText(plan *service.Plan, v *api.Volume) string {
	text := "the data of volume " + api.Key(v.Tenant, v.Name) + " is deleted permanently"
	if item := fsm.TrashOf(plan.After, api.KindVolume, v.Tenant, v.ID); item != nil {
		text += ", because pool " + v.Pool + " is too full to keep it in the trash"
	}
	return text
}

// secretNotes says whether a value that the plan replaces or deletes can be brought back.
func secretNotes(plan *service.Plan, key string) []api.Note {
	was, is := fsm.Secrets.Get(plan.Before, key), fsm.Secrets.Get(plan.After, key)
	if is != nil && is.Version == was.Version {
		return nil
	}
	note := plannote.Info(plannote.DataDeleted, "the present value of secret %s is deleted permanently", key)
	if former := fsm.SealedSecrets.Get(plan.After, fsm.FormerValueKey(was)); former != nil {
		note = plannote.Info("trashed", "a revert can bring back the present value of secret %s until %s", key,
			former.Expires.Format(time.RFC3339))
	}
	return []api.Note{note.On(api.KindSecret, key)}
}

// purgedAtOnce reports whether a pool is too full to keep an item, or a volume of that VM.
func purgedAtOnce(view *fsm.View, item *api.TrashItem) bool {
	for _, part := range append(fsm.TrashedWith(view, item), item) {
		for r := range fsm.Replicas.By(view, "of_id", part.OfID) {
			var restored int64
			if fsm.HeldForRestore(view, part) { // only until its successor has taken about as much space again
				restored = r.UsedBytes
			}
			if n := fsm.Nodes.Get(view, r.Node); n != nil && slices.ContainsFunc(n.Pools, func(s api.PoolStatus) bool {
				return s.Pool == r.Pool && s.TotalBytes > 0 && s.FreeBytes-restored < fsm.TrashHeadroom(fsm.Pools.Get(view, r.Pool), s.TotalBytes)
			}) {
				return true
			}
		}
	}
	return false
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
