package backup

import (
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

type resetInput struct {
	service.WriteOptions
	Name string `path:"name" maxLength:"63" doc:"name of the backup store"`
}

func resetRoute() service.Route {
	return service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/backup_stores/{name}/reset", Change: true,
		Answer:  api.BackupStore{},
		Right:   authz.Right{Verb: authz.Delete, Kind: api.KindBackupStore, Scope: authz.ScopeCluster},
		Summary: "Replace a backup store whose data is lost by an empty one",
		Description: "The store must be unavailable. It keeps its settings, recovery keys and policies. " +
			"The cluster forgets its backups, and deletes no data."}, resetStore)
}

func resetStore(r service.Request, in *resetInput) error {
	return r.Change(in.WriteOptions, fsm.ResetBackupStore.Entry(fsm.StoreReset{Name: in.Name}), func(fsm.Outcome) error {
		return r.Answer(fsm.BackupStores.Get(r.ReadAvailable(), in.Name))
	})
}

func resetNotes(plan *service.Plan) (notes []api.Note) {
	for store := range fsm.BackupStores.All(plan.After) {
		if was := fsm.BackupStores.Get(plan.Before, store.Name); was != nil && was.ID != store.ID {
			notes = append(notes, plannote.Warning("backup_store_removal", "the cluster removes its keys and backup records for store %s, "+
				"and creates an empty store in its place; if the old data returns, only the recovery key opens it", store.Name).
				On(api.KindBackupStore, store.Name))
			notes = append(notes, keptNotes(plan, store.Name)...)
		}
	}
	return notes
}

func keptNotes(plan *service.Plan, store string) []api.Note {
	kept := 0
	for b := range fsm.Backups.By(plan.Before, "claimed", store) {
		if b.Kept {
			kept++
		}
	}
	if kept == 0 {
		return nil
	}
	return []api.Note{plannote.Warning("backup_store_removal", "the removed records include kept or held backups: %d; "+
		"the copies in other stores stay kept or held", kept).On(api.KindBackupStore, store)}
}
