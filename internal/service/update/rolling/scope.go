package rolling

import (
	"context"
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// mayDrain reports whether the work of an update, if the host has any, needs an empty node.
func mayDrain(view *fsm.View, args *api.UpdateArgs, node string) bool {
	switch args.Scope {
	case api.UpdateScopeHA:
		return fsm.RunsLeasedVMs(view, node)
	case api.UpdateScopeDebvisor:
		return needsRelease(view, node) && fsm.GuestsMayFailOver(view, node)
	}
	return args.Scope != api.UpdateScopeLists
}

// needsRelease is also true for a node at which an upgrade has stopped, because dpkg may have left the package unconfigured.
func needsRelease(view *fsm.View, node string) bool {
	u := fsm.NodeUpdates.Get(view, node)
	return !statusOf(view, node).Release.Current() || u != nil && u.Cordoned && u.Phase != api.UpdateDone
}

// withoutDrain is the step after the download on a node that keeps its VMs.
func (t *turn) withoutDrain(ctx context.Context) Step {
	switch {
	case t.args.Scope == api.UpdateScopeLists: // it must not start or migrate the VMs of an abandoned update
		return t.enter(api.UpdateDone)
	case t.args.Scope != api.UpdateScopeDebvisor || !needsRelease(t.view, t.node.Name):
		return t.enter(api.UpdateVerify)
	}
	for i := range fsm.Instances.By(t.view, "arriving", t.node.Name) {
		t.notBefore(i.ModifiedAt)
		return t.wait(t.limit(healthTimeout), "waiting for vm "+i.VM+" to finish migrating")
	}
	return t.ifSafe(ctx, t.enter(api.UpdateUpgrade))
}

// releaseProblem says why an upgrade of debvisor stops before it changes the node. All nodes must get the same release.
func (t *turn) releaseProblem() string {
	if t.args.Scope != api.UpdateScopeDebvisor {
		return ""
	}
	release := statusOf(t.view, t.node.Name).Release
	if release.Problem != "" {
		return release.Problem
	}
	for u := range fsm.NodeUpdates.All(t.view) {
		running := statusOf(t.view, u.Name).Release.Running
		if u.Task == t.u.Task && u.Phase == api.UpdateDone && running != release.Target() {
			return fmt.Sprintf("apt offers release %s here, but %s runs %s; give all hosts the same apt sources and pins",
				release.Target(), u.Name, running)
		}
	}
	return ""
}

// summary is the last progress text of an update.
func (t *turn) summary(done, rebooted int) string {
	switch t.args.Scope {
	case api.UpdateScopeHA:
		return fmt.Sprintf("%d of %d nodes changed", done, fsm.Nodes.Len(t.view))
	case api.UpdateScopeReboot:
		return fmt.Sprintf("%d rebooted", rebooted)
	case api.UpdateScopeDebvisor, api.UpdateScopeLists:
		return fmt.Sprintf("%d of %d nodes", done, fsm.Nodes.Len(t.view))
	}
	return fmt.Sprintf("%d updated, %d rebooted", done, rebooted)
}
