package httpd

import (
	"encoding/json"
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// volumeInput are the parameters of a verb on a volume.
type volumeInput struct {
	WriteOptions
	Name   string `path:"name" maxLength:"63" doc:"name of the volume"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the volume; default: default"`
}

// moveVolumeBody is the body of a volume's move.
type moveVolumeBody struct {
	Pool string `json:"pool" doc:"name of the target pool"`

	DeleteSnapshots []string `json:"delete_snapshots,omitempty" doc:"snapshots in the volume to delete first, as VM.NAME"`
}

func (s *Server) registerVolumes() error {
	return handle(s, route{method: http.MethodPost, path: "/v1/volumes/{name}/move",
		right:  authz.Right{Verb: authz.Update, Kind: api.KindVolume, Scope: authz.ScopeTenant},
		change: true, body: moveVolumeBody{}, bytes: VerbBytesMax, answer: api.Task{}, summary: "Move a volume to another pool",
		about: "Returns the task that moves the volume. A running VM keeps running. If the task is canceled, the volume stays in its " +
			"original pool."}, (*exchange).moveVolume)
}

func (x *exchange) moveVolume(in *volumeInput) error {
	var body moveVolumeBody
	if err := x.decode(&body); err != nil {
		return err
	}
	if err := api.CheckName("pool", body.Pool); err != nil {
		return err
	}
	args, err := json.Marshal(api.VolumeMove{Pool: body.Pool})
	if err != nil {
		return err
	}
	entry := fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: x.derivedName("task"), Verb: api.TaskMoveVolume, Kind: api.KindVolume,
		Object: api.Key(x.tenant, in.Name), Args: args})
	deletions, err := deletionsForMove(x, in.Name, body.DeleteSnapshots)
	if err != nil {
		return err
	}
	if len(deletions) > 0 {
		if err := x.mayReach(&entry); err != nil {
			return err
		}
		plan, err := x.computePlan(&api.Plan{}, append(slices.Clone(deletions), entry)...) // a refused move deletes nothing
		if err != nil {
			return err
		}
		if in.Plan {
			return x.answer(http.StatusOK, plan)
		}
	}
	for _, deletion := range deletions {
		if _, err := x.propose(deletion); err != nil {
			return err
		}
	}
	return x.change(in.Plan, entry, func(out fsm.Outcome) error {
		return x.answer(http.StatusOK, filterTask(x, fsm.Tasks.Get(x.s.cfg.Cluster.State().Read(), out.Key)))
	})
}

// deletionsForMove deletes those of the named snapshots that block the move of a volume. A retry finds fewer of them.
func deletionsForMove(x *exchange, name string, snapshots []string) (entries []fsm.Entry, _ error) {
	if len(snapshots) == 0 {
		return nil, nil
	}
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return nil, err
	}
	volume := fsm.Volumes.Get(view, api.Key(x.tenant, name))
	if volume == nil {
		return nil, nil // Apply says so
	}
	for _, s := range fsm.SnapshotsIn(view, volume) {
		if s.State == api.SnapshotDeleting || !slices.Contains(snapshots, s.Name) {
			continue
		}
		err := x.orPlan(authz.Snapshot, func(verb authz.Verb) error { return x.alsoMay(verb, api.KindVM, s.Tenant, s.VM) })
		if err != nil {
			return nil, err
		}
		entry, err := snapshotDeletion(x, s, s.ID)
		if err != nil {
			return nil, err
		}
		entries = append(entries, entry)
	}
	return entries, nil
}
