package agent

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// stopRequest says how a guest is stopped.
type stopRequest struct {
	by      string        // the task or local request; with another one, the grace period begins again
	grace   time.Duration // 0: the guest is not asked
	noForce bool
}

// newStopRequest fills in the VM's shutdown timeout. The VM and its instance may be nil.
func (a *Agent) newStopRequest(s *sight, by string, o api.ShutdownOptions) stopRequest {
	if o.Force {
		return stopRequest{by: by}
	}
	vm := s.vm
	for item := range fsm.Trash.By(s.view, "of_id", s.id) {
		vm = cmp.Or(vm, item.VM)
	}
	if o.Grace == 0 && vm != nil {
		o.Grace = vm.OwnShutdownTimeout(s.row)
	}
	return stopRequest{by: by, grace: cmp.Or(o.Grace, a.config.Timings.StopGrace), noForce: !o.ForcesAfterTimeout()}
}

// stopRequestOf is the request for a guest whose VM is off or was deleted.
func (a *Agent) stopRequestOf(s *sight) stopRequest {
	switch {
	case s.vm != nil && (len(a.tasksFor(s, api.TaskStop)) > 0 || hasPendingForceStop(s)):
		return stopRequest{}
	case s.ask != nil && s.vm != nil && s.domain.Gen == s.row.Gen:
		return a.newStopRequest(s, s.ask.At.String(), s.ask.ShutdownOptions)
	case s.row.Shutdown != nil:
		return a.newStopRequest(s, "", s.row.Shutdown.Forcing())
	case s.vm == nil && !inTrash(s.view, s.id): // none of its data is kept
		return stopRequest{grace: a.config.Timings.DeleteGrace}
	case s.vm != nil && fsm.Suspended(s.view, s.vm.Tenant):
		return a.newStopRequest(s, "", api.ShutdownOptions{Grace: min(s.vm.OwnShutdownTimeout(s.row), api.SuspensionGraceMax)}.Forcing())
	case s.vm == nil || fsm.ForcedOff(s.view, s.vm):
		return a.newStopRequest(s, "", api.ShutdownOptions{}.Forcing())
	}
	if tasks := a.tasksFor(s, api.TaskShutdown); len(tasks) > 0 { // the power was set to off during the task
		options, _ := fsm.ShutdownOf(s.view, tasks[0])
		return a.newStopRequest(s, tasks[0].Name, options)
	}
	return a.newStopRequest(s, "", api.ShutdownOptions{})
}

// hasPendingForceStop finds a task that the leader has yet to dispatch. Its entry has already set the VM's power to off.
func hasPendingForceStop(s *sight) bool {
	for t := range fsm.Tasks.By(s.view, "object", api.KindVM+"/"+api.Key(s.vm.Tenant, s.vm.Name)) {
		if t.Verb == api.TaskStop && t.State == api.TaskPending {
			return true
		}
	}
	return false
}

// askToStop stops the guest. The grace period counts from the first call for a request. The wait ends early, with errAgain, when
// the desired state may have changed.
func (a *Agent) askToStop(ctx context.Context, j job, s *sight, r stopRequest) error {
	now := a.config.Clock()
	if s.guest.askedAt.IsZero() || s.guest.askedBy != r.by {
		s.guest.askedAt = now
		s.guest.askedBy = r.by
		recordRedirects(ctx, a, s)
	}
	r = limitedByClusterShutdown(a, s, r, now.Sub(s.guest.askedAt))
	left := max(0, r.grace-now.Sub(s.guest.askedAt))
	if !a.still(s) {
		return errAgain
	}
	if left > 0 && s.vm != nil {
		a.resumeForShutdown(ctx, s)
	}
	a.log.Info("stopping VM", "vm", s.row.VM, "id", s.id, "grace", left)
	within, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		select {
		case <-j.touched:
			cancel()
		case <-within.Done():
		}
	})
	stop := a.stop
	if r.noForce {
		stop = a.stopWithoutForce
	}
	var ending plugins.Ending
	var err error
	act := func() { ending, err = stop(within, s.id, left) }
	if left > 0 {
		a.apart(act)
	} else {
		act()
	}
	if err != nil && ctx.Err() == nil && within.Err() != nil {
		return errAgain
	}
	if err == nil && ending != plugins.EndedBefore {
		s.guest.ending = endingText(ending, r.grace)
		s.guest.forced = ending == plugins.EndedByForce && r.grace > 0
		a.log.Info("VM stopped", "vm", s.row.VM, "id", s.id, "by", ending)
	}
	return err
}

func (a *Agent) stopWithoutForce(ctx context.Context, id string, grace time.Duration) (plugins.Ending, error) {
	within, cancel := context.WithTimeout(ctx, grace+actTimeout)
	defer cancel()
	return a.config.Hypervisor.Shutdown(within, id, grace)
}

// stopForTask stops the guest as a task says. failure is set if the guest keeps running because the task may not force it.
func (a *Agent) stopForTask(ctx context.Context, j job, s *sight, t *api.Task) (failure *api.Error, err error) {
	options, _ := fsm.ShutdownOf(s.view, t)
	r := a.newStopRequest(s, t.Name, options)
	err = a.askToStop(ctx, j, s, r)
	if errors.Is(err, plugins.ErrStillRunning) {
		return notStoppedError(s, r), nil
	}
	return nil, err
}

func notStoppedError(s *sight, r stopRequest) *api.Error {
	return api.Errorf(api.CodeConflict, "did not shut down within %s, and keeps running", api.TimeSpan(r.grace)).
		On(api.KindVM, s.row.VM).Do("check its console, and retry with a longer --grace; --force cuts its power")
}

// runShutdown takes the next step of a vm.shutdown task. The guest is not started while the task lasts.
func (a *Agent) runShutdown(ctx context.Context, j job, s *sight, t *api.Task) error {
	switch {
	case !a.mineNow(t):
		return nil // its dispatch or its end brings a new look
	case !s.executing():
		done := *t
		done.Step = cmp.Or(s.guest.ending, "the guest is off")
		return a.finish(ctx, &done, api.TaskDone, nil)
	case t.Cancel:
		return a.finish(ctx, t, api.TaskCancelled, nil)
	}
	if err := a.progress(ctx, t, 10, "waiting for the guest to shut down"); err != nil {
		return err
	}
	failure, err := a.stopForTask(ctx, j, s, t)
	switch {
	case err != nil:
		return err
	case failure != nil:
		return a.finish(ctx, t, api.TaskFailed, failure)
	}
	return a.settle(ctx, s.id)
}

// interruptShutdown ends the wait for a guest whose task was canceled or has expired, so that it is not force stopped afterwards.
func (a *Agent) interruptShutdown(view *fsm.View, t *api.Task) {
	if !t.Ended() || t.Verb != api.TaskShutdown && t.Verb != api.TaskRestart {
		return
	}
	if vm := fsm.VMs.Get(view, t.Object); vm != nil {
		a.addInstance(vm.ID)
	}
}

// stopForRevert stops the guest before its disks are rolled back.
func (a *Agent) stopForRevert(ctx context.Context, o *operation) error {
	o.step(ctx, 10, "stopping the VM")
	failure, err := a.stopForTask(ctx, job{}, o.sight, o.task) // the operation's context ends the wait
	switch {
	case err != nil:
		return err
	case failure != nil:
		return failure
	}
	if err := a.noteRequestedEnd(o.id); err != nil { // it starts again if the rollback fails
		return err
	}
	return a.settle(ctx, o.id)
}

// noteRequestedEnd records that nobody typed "poweroff" in a guest that has shut down.
func (a *Agent) noteRequestedEnd(id string) error {
	one, ok := a.records.find(id)
	if !ok {
		return nil
	}
	one.Left = true
	return a.records.put(id, one)
}

// reportNotStopped reports a guest that keeps running although its VM's power is off. The next look asks it again.
func reportNotStopped(ctx context.Context, a *Agent, s *sight) verdict {
	s.guest.askedAt = time.Time{}
	for _, t := range a.tasksFor(s, api.TaskShutdown) {
		if err := a.finish(ctx, t, api.TaskFailed, notStoppedError(s, a.stopRequestOf(s))); err != nil {
			return verdict{err: err}
		}
	}
	if err := a.finishRestarts(ctx, s); err != nil {
		return verdict{err: err}
	}
	r := a.runningReport(s)
	r.Drift = append(r.Drift, driftNotStopped)
	return verdict{err: a.report(ctx, s.row, r), after: a.config.Timings.StopGrace}
}

// noteLocalStop records the result of askToStop for a local request. One that may not force its guest is withdrawn.
func (a *Agent) noteLocalStop(s *sight, result error) error {
	if result == nil && s.guest.forced {
		a.asks.say(s.id, s.guest.ending)
	}
	if !errors.Is(result, plugins.ErrStillRunning) {
		return result
	}
	if now, _ := a.asks.find(s.id); !now.At.Equal(s.ask.At) {
		return errAgain
	}
	on := ask{Power: api.PowerOn, Gen: s.ask.Gen, Revision: s.ask.Revision, At: later(a.config.Clock().UTC(), s.ask.At), Started: true}
	if err := a.asks.put(s.id, on); err != nil {
		return err
	}
	return errAgain
}

// stopsLocally reports whether a local request with its own shutdown options is undecided. The cluster must not hear of it yet,
// because it would keep only the power, without those options.
func (a *Agent) stopsLocally(id string, one ask) bool {
	if !one.Custom() {
		return false
	}
	s, err := a.look(id)
	return err != nil || s.ask != nil && s.executing()
}
