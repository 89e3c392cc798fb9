package share

import (
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/share/mount"
)

func planNotes(c service.Caller, plan *service.Plan) error {
	noteUnsafePools(c, plan)
	for _, change := range plan.Changes {
		if change.Kind != api.KindPool && change.Kind != api.KindBackupStore {
			continue
		}
		if change.Kind == api.KindPool {
			plan.Add(lockNotes(c, plan.After, fsm.Pools.Get(plan.Before, change.Key), fsm.Pools.Get(plan.After, change.Key))...)
		}
		add := func(note api.Note) { plan.Add(note.On(change.Kind, change.Key)) }
		was := mount.SpecOf(fsm.ObjectOf(plan.Before, change.Kind, change.Key))
		spec := mount.SpecOf(fsm.ObjectOf(plan.After, change.Kind, change.Key))
		switch {
		case spec.Same(was):
			continue
		case spec.Source == "" && len(change.After) > 0:
			add(plannote.Warning("share", "%s is unmounted, so %s %s has no data until you mount it yourself", was.Source, was.Kind, was.Name))
		case spec.Source == "":
			add(plannote.Info("share", "nodes unmount %s once it is idle; mounts that were set up by hand stay", was.Source))
		case was.Source != "" && was.Source != spec.Source:
			add(plannote.Warning("share", "no data is copied: %s must already have the current files of %s", spec.Source, was.Source))
		case was.Source != "" && was.Options != spec.Options:
			add(plannote.Info("share", "the new options of %s take effect when a node mounts it again, e.g. after a reboot", spec.Source))
		}
		if spec.Source != "" {
			plan.Add(mountNotes(c, plan.After, spec)...)
		}
	}
	return nil
}

func mountNotes(c service.Caller, view *fsm.View, spec mount.Spec) []api.Note {
	notes := []api.Note{plannote.Info("share", "nodes that allow host commands, also later ones, install %s and mount %s at %s",
		strings.Join(spec.Packages(), " and "), spec.Source, spec.Point).On(spec.Kind, spec.Name)}
	var manual []string
	for _, report := range inspect(c, view, spec) {
		if report.State == api.MountManual {
			manual = append(manual, report.Node)
		}
	}
	if len(manual) > 0 {
		notes = append(notes, plannote.Info(plannote.ManualMount, "on %s, mount it by hand: %s", service.FirstOf(manual),
			strings.Join(spec.Steps(), " && ")).On(spec.Kind, spec.Name).On(api.KindNode, manual...))
	}
	return notes
}

// advise keeps an administrator from forcing a hung mount away, which would discard the writes that wait for the server.
func advise(view *fsm.View, c *service.Condition) {
	if c.Kind != api.KindPool || c.Code != api.EventPoolUnavailable {
		return
	}
	if pool := fsm.Pools.Get(view, c.Name); pool != nil && pool.NFS != "" {
		c.See("pool mounts %s", c.Name)
		c.Manually("Check that the NFS server is running and exports the directory to %s, and mount it by hand if that "+
			"node has no host commands. Do not force an unmount or stop the VMs: their writes continue when the server returns.",
			c.Labels["node"])
	}
}
