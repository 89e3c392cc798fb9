package httpd

import (
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/backup"
)

// reviewRecoveryKeys applies the rules for recovery keys that need the request or the audit log.
func (x *exchange) reviewRecoveryKeys(store *api.BackupStore) error {
	view := x.s.cfg.Cluster.State().Read()
	if !x.sees(api.KindBackupStore, store.Name) || len(backup.AddedKeys(view, store)) == 0 {
		return nil
	}
	history, err := x.s.cfg.Journal.History(x.ctx(), api.KindBackupStore, store.Name, 0, HistoryMax)
	if err != nil {
		return err
	}
	for _, record := range history {
		if err := backup.CheckFormerKeys(view, store, record.Changes); err != nil {
			return err
		}
	}
	if x.r.Method == http.MethodPut || x.r.Method == http.MethodPatch {
		backup.ConfirmReplacement(view, store)
	}
	return nil
}
