package standby

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// admitVM refuses to remove a standby during a restore if cluster version 3 would delete the last copy of a disk with it.
func admitVM(_ service.Caller, view *fsm.View, before, after api.Object) error {
	was, exists := before.(*api.VM)
	if !exists || after.(*api.VM).Standby != nil || view.ClusterVersion() >= fsm.VersionSafeStandby {
		return nil
	}
	s := fsm.LocalStandbys.Get(view, was.ID)
	last := func(d api.StandbyDisk) bool { return fsm.OutlivesSource(view, d) }
	if s == nil || !fsm.Restoring(view, was) || !slices.ContainsFunc(s.Disks, last) {
		return nil
	}
	return api.Errorf(api.CodeConflict, "its standby holds the only complete copy of its disks").On(api.KindVM, keyOf(was)).At("standby").
		Do("[[run %s|activate the upgrade]], and then[[: %s| recover the VM]]", cmdline.New("upgrade activate"),
			cmdline.New("vm recover %s", was.Name).In(was.Tenant))
}
