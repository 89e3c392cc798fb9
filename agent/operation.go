package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/repeated"
)

// do carries out one task. It may be called again for the same task after a
// crash of the agent, a new registration, or a failure that may pass: it looks
// at what is there, and goes on from it. nil ends the task as done; errAgain
// looks at everything anew; an error that may pass (unavailable, no leader,
// unknown outcome, limit, or what a guest waits for) gives the task back to be
// tried again later; any other fails it. ctx ends when the task was cancelled, has stalled, was
// taken away, or is about a VM that was deleted or is to be stopped by force.
type do func(ctx context.Context, o *operation) error

// operation is one task being carried out.
type operation struct {
	a    *Agent
	view *fsm.View
	task *api.Task // as last told: step replaces it
	name string    // of the task; it is watched while step replaces the task
	*sight

	percent atomic.Int64 // as last told
	copied  atomic.Bool  // this attempt has begun a copy that the next one would repeat in full
}

// vmOperations is what this node does with a VM that it owns. One runs at a
// time for each VM, in the VM's own job: nothing else touches the guest
// meanwhile.
func (a *Agent) vmOperations() map[string]do {
	return map[string]do{
		api.TaskSnapshot:       a.onSnapshots(a.takeSnapshot),
		api.TaskSnapshotRevert: a.onSnapshots(a.revertSnapshot),
		api.TaskSnapshotDelete: a.onSnapshots(a.deleteSnapshot),
		api.TaskMigrate:        a.migrate,
		api.TaskDrill:          a.drill,
		api.TaskTemplate:       a.makeTemplate,
		api.TaskMoveVolume:     a.moveVolume,
	}
}

// nodeOperations is what this node does by itself. Each task has its own job.
func (a *Agent) nodeOperations() map[string]do {
	return map[string]do{api.TaskFetch: a.fetchImage, api.TaskAdopt: a.adopt, api.TaskRenew: a.renewCertificate, api.TaskFence: a.fenceGuest}
}

// nextOperation is the oldest task of this node about the VM that vmOperations
// knows; nil: there is none. A forced stop comes before all of them.
func (a *Agent) nextOperation(s *sight) (*operation, do) {
	if len(a.tasksFor(s, api.TaskStop)) > 0 {
		return nil, nil
	}
	all := a.vmHandlers
	var oldest *api.Task
	about := []string{api.KindVM + "/" + api.Key(s.vm.Tenant, s.vm.Name)}
	for _, d := range s.vm.Disks {
		about = append(about, api.KindVolume+"/"+api.Key(s.vm.Tenant, d.Volume))
	}
	for _, object := range about {
		for t := range fsm.Tasks.By(s.view, "object", object) {
			if a.waitsForReader(s, t) {
				continue
			}
			if all[t.Verb] != nil && !ofMoment(t) && !drilled(t) && a.mineNow(t) && (oldest == nil || t.Created < oldest.Created) {
				oldest = t
			}
		}
	}
	if oldest == nil {
		return nil, nil
	}
	return &operation{a: a, view: s.view, task: oldest, sight: s}, all[oldest.Verb]
}

// operate carries out the task and records what became of it.
func (a *Agent) operate(ctx context.Context, key string, o *operation, do do) error {
	if o.task.Cancel {
		return a.finish(ctx, o.task, api.TaskCancelled, nil)
	}
	o.name = o.task.Name
	within, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	watch.Go(func() { a.untilUnwanted(within, key, o, cancel) })
	err := a.loadFirmware(within, o.sight)
	if err == nil && o.sight != nil && o.task.Verb != api.TaskSnapshotDelete {
		err = checkRedirects(within, a, o.sight)
	}
	if err == nil {
		err = wakeGuest(within, a, o.sight) // QEMU cannot reliably pause, save or migrate a sleeping guest
	}
	if err == nil {
		err = o.watched(within, do)
	}
	if waits, ok := errors.AsType[*waitingError](err); ok {
		err = api.Errorf(api.CodeUnavailable, "%s", waits.reason)
	}
	unwanted := within.Err() != nil
	cancel()
	watch.Wait()
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil:
		err = a.finish(ctx, o.task, api.TaskDone, nil)
	case errors.Is(err, errAgain):
		return err
	case unwanted:
		return a.giveUp(ctx, o)
	case mayPass(err) && o.copied.Load() && repeated.Same(o.task.Error, a.explain(o.task, err)):
		err = a.finish(ctx, o.task, api.TaskFailed, repeated.Final(a.explain(o.task, err)))
	case mayPass(err):
		err = a.release(ctx, o.task, a.explain(o.task, err))
	default:
		err = a.finish(ctx, o.task, api.TaskFailed, a.explain(o.task, err))
	}
	if err == nil && o.sight != nil {
		return errAgain // what the VM wants besides
	}
	return err
}

// giveUp ends a task whose work was broken off, if it is still ours to end. One that was only taken away and has returned is repeated.
func (a *Agent) giveUp(ctx context.Context, o *operation) error {
	now := fsm.Tasks.Get(a.view(), o.task.Name)
	if now == nil || !a.mineNow(now) || a.wanted(o) {
		return errAgain
	}
	reason := api.Errorf(api.CodeConflict, "was aborted: the VM was stopped or deleted").On(o.task.Kind, o.task.Object)
	if now.Cancel {
		reason = nil
	}
	if err := a.finish(ctx, now, api.TaskCancelled, reason); err != nil {
		return err
	}
	return errAgain
}

// untilUnwanted cancels the work once nobody wants it any more.
func (a *Agent) untilUnwanted(ctx context.Context, key string, o *operation, cancel context.CancelFunc) {
	for {
		state := a.config.Cluster.State()
		advanced := state.Advanced()
		if o.sight != nil {
			advanced = a.queue.rearm(key) // whatever is about the VM touches its job
		}
		if !a.wanted(o) {
			cancel()
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-advanced:
		}
	}
}

// wanted reports whether the task is still to be done by this node.
func (a *Agent) wanted(o *operation) bool {
	view := a.view()
	t := fsm.Tasks.Get(view, o.name)
	if t == nil || t.Cancel || !a.mineNow(t) {
		return false
	}
	if o.sight == nil {
		return true
	}
	vm := vmByID(view, o.id)
	if t.Verb == api.TaskMigrate && vm != nil && !vm.On() && o.vm.On() {
		return false // it is to stop: here, and now
	}
	return vm != nil && len(a.tasksFor(&sight{view: view, vm: vm}, api.TaskStop)) == 0
}

// mayPass reports whether the same work may succeed later.
func mayPass(err error) bool {
	return slices.Contains([]api.Code{api.CodeUnavailable, api.CodeNoLeader, api.CodeUnknown, api.CodeLimit}, api.CodeOf(err))
}

// explain is the failure as the task shows it; what nobody should see is logged.
func (a *Agent) explain(t *api.Task, err error) *api.Error {
	if known, ok := errors.AsType[*api.Error](err); ok {
		return known.OnMissing(t.Kind, t.Object)
	}
	a.log.Error("task failed", "task", t.Name, "verb", t.Verb, "error", err)
	shown := api.AsError(err).Do("search for task %s in[[: %s| the node's log]]", t.Name, cmdline.New("node log %s", a.config.Name))
	if strings.Contains(strings.ToLower(err.Error()), syscall.ENOSPC.Error()) { // foreign text: qemu-img
		shown = api.Errorf(api.CodeLimit, "a file system of node %s is full", a.config.Name).
			Do("free space there, and retry[[; see: %s]]", cmdline.New("node info %s", a.config.Name))
	}
	return shown.OnMissing(t.Kind, t.Object)
}

// args reads the task's arguments; unknown ones are refused.
func (o *operation) args(into any) error {
	if len(o.task.Args) == 0 {
		return nil
	}
	decoder := json.NewDecoder(bytes.NewReader(o.task.Args))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return api.Invalid("args", "cannot be parsed: %v", err).On(api.KindTask, o.task.Name)
	}
	return nil
}

// step tells how far the task is. That nobody hears it does not stop the work.
func (o *operation) step(ctx context.Context, percent int, text string) {
	o.percent.Store(int64(percent))
	if err := o.a.progress(ctx, o.task, percent, text); err != nil && ctx.Err() == nil {
		o.a.log.Debug("cannot record progress", "task", o.task.Name, "error", err)
		return
	}
	told := *o.task
	told.Percent, told.Step = percent, text
	o.task = &told
}

// tell is step for work that waits beside the workers.
func (o *operation) tell(ctx context.Context, percent int, text string) {
	o.percent.Store(int64(percent))
	r := o.a.taskReport(o.task)
	r.Percent, r.Step = percent, text
	proposeProgress(ctx, o.a, fsm.ReportTask.Entry(r))
}
