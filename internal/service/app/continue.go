package app

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// ContinueUpgrade completes an upgrade whose VMs have stopped. It returns the entry that aborts one which cannot be completed,
// and otherwise nil. Calling it again is harmless.
func ContinueUpgrade(ctx context.Context, delegator service.Delegator, view *fsm.View, app *api.App, now time.Time) *fsm.Entry {
	abort := func(reason string) *fsm.Entry {
		step := stepOf(app)
		step.Error = "the upgrade to " + app.Upgrade.Request.Version + " was aborted: " + reason
		return new(fsm.AbortAppUpgrade.Entry(step))
	}
	if now.After(app.Upgrade.Deadline) {
		return abort("its VMs did not shut down within " + api.TimeSpan(api.AppUpgradeTimeout))
	}
	waiting := false
	for _, id := range app.Upgrade.Stopped {
		vm := vmByID(view, id)
		if vm == nil || vm.On() {
			return abort("one of its VMs was started or deleted")
		}
		waiting = waiting || running(view, vm)
	}
	if waiting {
		return nil
	}
	caller := delegator.ActAs(ctx, view, app.Upgrade.RunAs)
	if caller == nil {
		return abort(app.Upgrade.RunAs.Principal + " was deleted or disabled")
	}
	call := service.Call{Method: http.MethodPost, Path: "/v1/apps/" + app.Name + "/upgrade", Tenant: app.Tenant, Body: app.Upgrade.Request}
	call.AcceptDataLoss = true // consent was given when the upgrade began
	err := caller.Send(call, nil)
	transient := []api.Code{api.CodeUnavailable, api.CodeUnknown, api.CodeNoLeader}
	if err == nil || ctx.Err() != nil || slices.Contains(transient, api.CodeOf(err)) {
		return nil
	}
	return abort(err.Error())
}
