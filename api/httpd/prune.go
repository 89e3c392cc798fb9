package httpd

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// PrunedMax is how many snapshots one request deletes at most.
const PrunedMax = 16

func (s *Server) registerPruning() error {
	return handle(s, route{method: http.MethodPost, path: "/v1/vms/{name}/snapshots/prune", right: authz.Right{Verb: authz.Snapshot, Kind: api.KindVM, Scope: authz.ScopeTenant},
		change: true, body: api.SnapshotPrune{}, bytes: VerbBytesMax, answer: api.Pruned{}, summary: "Prune a VM's older snapshots",
		about: "Each snapshot is deleted by a separate task. Child snapshots are kept."}, (*exchange).pruneSnapshots)
}

// pruneSnapshots asks for the end of each snapshot that the body selects. A
// repetition with the same request ID asks for the same tasks again.
func (x *exchange) pruneSnapshots(in *vmInput) error {
	var body api.SnapshotPrune
	if err := x.decode(&body); err != nil {
		return err
	}
	if err := body.Validate(); err != nil {
		return err
	}
	view, vm, err := x.freshVM(in.Name)
	if err != nil {
		return err
	}
	var all []*api.Snapshot
	for s := range fsm.Snapshots.By(view, "vm_id", vm.ID) {
		all = append(all, s)
	}
	surplus := fsm.SpareLastAncestor(view, vm, body.Surplus(all, x.now()))
	chosen := surplus[:min(len(surplus), PrunedMax)]
	var entries []fsm.Entry
	for _, s := range chosen {
		entry, err := snapshotDeletion(x, s, s.OwnName())
		if err != nil {
			return err
		}
		entries = append(entries, entry)
	}
	if in.Plan {
		return x.plan(entries...)
	}
	out := api.Pruned{Tasks: []*api.Task{}, Left: len(surplus) - len(chosen)}
	for i, entry := range entries {
		done, err := x.propose(entry)
		if err != nil {
			if i == 0 {
				return err
			}
			e := *api.AsError(err)
			e.Message = chosen[i].OwnName() + " was not deleted, but the preceding snapshots were: " + e.Message
			return &e
		}
		x.index(done.Index)
		out.Tasks = append(out.Tasks, filterTask(x, fsm.Tasks.Get(x.s.cfg.Cluster.State().Read(), done.Key)))
	}
	return x.answer(http.StatusOK, out)
}

// snapshotDeletion is one of several entries of a request; part tells them apart.
func snapshotDeletion(x *exchange, s *api.Snapshot, part string) (fsm.Entry, error) {
	args, err := json.Marshal(api.SnapshotDeleteArgs{Name: s.OwnName()})
	if err != nil {
		return fsm.Entry{}, err
	}
	entry := fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: x.derivedName("task-" + part), Verb: api.TaskSnapshotDelete, Kind: api.KindVM,
		Object: api.Key(s.Tenant, s.VM), Args: args})
	entry.RequestID = x.requestID + "/" + HashSecret(part)[:8]
	return entry, nil
}

func (s *Server) registerReplicas() error {
	return errors.Join(
		handle(s, route{method: http.MethodGet, path: "/v1/volumes/{name}/replicas", right: authz.Right{Verb: authz.Read, Kind: api.KindVolume, Scope: authz.ScopeTenant},
			answer: pageOf{api.Replica{}}, summary: "List a volume's copies and their state"}, (*exchange).replicas))
}

// replicas lists which nodes have a copy of a volume.
func (x *exchange) replicas(in *snapshotsInput) error {
	view, err := x.barrier(ReadOptions{Stale: in.Stale})
	if err != nil {
		return err
	}
	key := api.Key(x.tenant, in.Name)
	volume := fsm.Volumes.Get(view, key)
	if volume == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindVolume, key)
	}
	out := page[*api.Replica]{Items: []*api.Replica{}, Index: view.Index()}
	for r := range fsm.Replicas.By(view, "of_id", volume.ID) {
		out.Items = append(out.Items, r)
	}
	slices.SortFunc(out.Items, func(a, b *api.Replica) int { return cmp.Compare(a.Node, b.Node) })
	x.index(view.Index())
	return x.answer(http.StatusOK, out)
}
