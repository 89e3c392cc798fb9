package share

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/share/mount"
)

// admit treats a mount as a host command: the kernel trusts the server, and a disk image there can name any file of the host.
func admit(c service.Caller, view *fsm.View, before, after api.Object) error {
	was := mount.SpecOf(before)
	spec := mount.SpecOf(after)
	if spec.Same(was) {
		return nil
	}
	if err := c.Require(api.HostCommandPermission()); err != nil {
		return err
	}
	for node := range fsm.Nodes.All(view) {
		if !spec.On(node) && !was.On(node) {
			continue
		}
		if err := service.CheckTargets(c, service.HostTargets(authz.Update, node, service.Unattended)...); err != nil {
			return err
		}
	}
	if err := after.Validate(); err != nil { // before nodes look at its path
		return api.AsError(err).OnMissing(spec.Kind, spec.Name)
	}
	for _, report := range inspect(c, view, spec) {
		established := was.Point == spec.Point && was.On(fsm.Nodes.Get(view, report.Node))
		if report.Obstacle != "" && !established {
			return api.Errorf(api.CodeConflict, "on node %s, %s", report.Node, report.Obstacle).On(spec.Kind, spec.Name).
				Do("choose another mount point, or clear this one without deleting data that you need")
		}
	}
	return nil
}
