package daemon

import (
	"os"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/backup/location"
)

// localStores names the backup stores that would be lost with this host.
func (d *reporter) localStores() (names []string) {
	view := d.node.Cluster.State().Read()
	host := location.Host{Root: os.DirFS("/")}
	for store := range fsm.BackupStores.All(view) {
		if store.Directory() && fsm.BackupStoreStates.Get(view, store.Name).Node == d.node.Name && host.Local(store.URL) {
			names = append(names, store.Name)
		}
	}
	return names
}
