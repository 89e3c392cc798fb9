package backup

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

type unassignedInput struct {
	Name string `path:"name" maxLength:"63" doc:"name of the backup store"`
}

func unassignedRoute() service.Route {
	return service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/backup_stores/{name}/unassigned",
		Answer:      api.UnassignedBackups{},
		Right:       authz.Right{Verb: authz.Update, Kind: api.KindBackupStore, Scope: authz.ScopeCluster},
		Summary:     "List the backups in a store that belong to no tenant of this cluster",
		Description: "They are grouped by their former tenant. Only for admins."}, listUnassigned)
}

func listUnassigned(r service.Request, in *unassignedInput) error {
	view, err := r.Read()
	if err != nil {
		return err
	}
	if fsm.BackupStores.Get(view, in.Name) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindBackupStore, in.Name)
	}
	return r.Answer(api.UnassignedBackups{Groups: append([]api.UnassignedGroup{}, fsm.UnassignedBackups(view, in.Name)...)})
}

type assignInput struct {
	service.WriteOptions
	Name string `path:"name" maxLength:"63" doc:"name of the backup store"`
}

func assignRoute() service.Route {
	return service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/backup_stores/{name}/assign", Change: true,
		Body: api.AssignBackupsArgs{}, Answer: api.Action{},
		Right:   authz.Right{Verb: authz.Update, Kind: api.KindBackupStore, Scope: authz.ScopeCluster},
		Summary: "Give the unassigned backups in a store to tenants"}, assignBackups)
}

// assignBackups names its task after the request ID, which may be empty, so that a retry is the same entry.
func assignBackups(r service.Request, in *assignInput) error {
	var args api.AssignBackupsArgs
	if err := r.Decode(&args); err != nil {
		return err
	}
	if err := args.Validate(); err != nil {
		return err
	}
	name := fmt.Sprintf("assign-%.6x", sha256.Sum256([]byte(cmp.Or(in.IdempotencyKey, rand.Text()))))
	entry := fsm.SubmitTask.Entry(fsm.MaintenanceTask(name, in.Name, api.MaintainArgs{Assign: &args}))
	return r.Change(in.WriteOptions, entry, func(fsm.Outcome) error {
		return r.Answer(api.Action{Task: fsm.Tasks.Get(r.ReadAvailable(), name)})
	})
}

// unassignedNotes shows an administrator the backups that a restore in a tenant may be missing.
func unassignedNotes(c service.Caller, view *fsm.View, tenant string) (notes []string) {
	for store := range fsm.BackupStores.All(view) {
		named := fsm.SelectedGroups(view, store.Name, &api.AssignBackupsArgs{From: tenant})
		mayAssign := api.RequiredPermission{Verb: string(authz.Update), Kind: api.KindBackupStore, Name: store.Name}
		if len(named) > 0 && c.Require(mayAssign) == nil {
			notes = append(notes, fmt.Sprintf("backup store %s has unassigned backups of a former tenant %s; see: %s", store.Name, tenant,
				cmdline.New("backup-store unassigned %s", store.Name)))
		}
	}
	return notes
}

// assignmentNotes says which tenant gets which backups.
func assignmentNotes(plan *service.Plan) (notes []api.Note) {
	for _, c := range plan.Changes {
		if c.Kind != api.KindTask || len(c.Before) > 0 {
			continue
		}
		var args api.MaintainArgs
		t := fsm.Tasks.Get(plan.After, c.Key)
		if t == nil || t.Verb != api.TaskMaintainStore || json.Unmarshal(t.Args, &args) != nil || args.Assign == nil {
			continue
		}
		for _, g := range fsm.SelectedGroups(plan.Before, t.Object, args.Assign) {
			notes = append(notes, assignmentNote(plan.Before, args.Assign, g).On(api.KindBackupStore, t.Object))
		}
	}
	return notes
}

func assignmentNote(before *fsm.View, args *api.AssignBackupsArgs, g api.UnassignedGroup) api.Note {
	to := cmp.Or(args.To, g.Tenant)
	former := fmt.Sprintf("%s (ID: %s)", g.Tenant, cmp.Or(g.TenantID, "none")) // or the notes of two namesakes could be merged
	backups := fmt.Sprintf("the backups of the former tenant %s from %s to %s (backups: %d; VMs: %s)", former,
		g.Oldest.Format(time.DateOnly), g.Newest.Format(time.DateOnly), g.Backups, g.VMText())
	if args.VM != "" {
		backups = fmt.Sprintf("the backups of vm %s of the former tenant %s", args.VM, former)
	}
	if fsm.Tenants.Get(before, to) == nil {
		return plannote.Info("backup_assignment", "the new tenant %s gets %s", to, backups)
	}
	return plannote.Warning("backup_assignment", "the users of the existing tenant %s can restore %s, and read their secrets", to, backups)
}
