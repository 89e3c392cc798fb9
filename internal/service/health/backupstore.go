package health

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

const storePercentMax = 90

// judgeStoreSpace omits buckets, which do not report their capacity, and stores for standbys, which are part of a pool.
func judgeStoreSpace(r *service.Report) {
	const text = "the file system of backup store %s is %d%% full, with %s free"
	for state := range fsm.BackupStoreStates.All(r.View) {
		store := fsm.BackupStores.Get(r.View, state.Name)
		if !store.Directory() || store.ForStandbys() || !state.Writable() {
			continue
		}
		host, reported := r.Hosts[state.Node]
		usage := host.Stores[state.Name]
		free := api.FormatSize(usage.Total - usage.Used)
		c := r.Check(&state.Meta, api.EventBackupStoreFilling).At(host.At)
		switch {
		case !reported:
			c.Unreported(state.Node)
		case usage.Total == 0:
			c.Unknown("node %s has not measured the file system of backup store %s", state.Node, c.Name).Because(api.KindBackupStore, c.Name)
		case r.Reached(c, usage.Percent(), storePercentMax):
			c.Fail(text, c.Name, usage.Percent(), free).Repair(cmdline.CollectGarbage(c.Name))
			c.Manually("Add space to the file system, or delete backups that you no longer need.")
		default:
			c.OK(text, c.Name, usage.Percent(), free)
		}
	}
}
