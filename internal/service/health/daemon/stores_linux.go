package daemon

import (
	"context"
	"path/filepath"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

const storeMeasureTimeout = askTimeout / 4

// storeUsage measures the file systems of this node's backup stores, and omits those that do not answer in time.
func (d *reporter) storeUsage(ctx context.Context) map[string]service.Usage {
	ctx, cancel := context.WithTimeout(ctx, storeMeasureTimeout)
	defer cancel()
	view := d.node.Cluster.State().Read()
	usage := map[string]service.Usage{}
	for store := range fsm.BackupStores.All(view) {
		if !store.Directory() || store.ForStandbys() || fsm.BackupStoreStates.Get(view, store.Name).Node != d.node.Name {
			continue
		}
		if _, hung := d.measuring.LoadOrStore(store.URL, true); hung {
			continue
		}
		result := make(chan service.Usage, 1)
		go func() { // a call on a hung mount cannot be interrupted, so nobody waits for it
			bytes, _ := fileSystemUsage(filepath.Join(store.URL, "config")) // an unmounted share has no such file
			d.measuring.Delete(store.URL)
			result <- bytes
		}()
		select {
		case bytes := <-result:
			usage[store.Name] = bytes
		case <-ctx.Done():
		}
	}
	return usage
}
