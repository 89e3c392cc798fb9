package api_test

import (
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestRetentionKeepsBackupsWhoseFilesMayReturn(t *testing.T) {
	t.Parallel()
	backups := []*api.Backup{{State: api.BackupReady}}
	for range 3 {
		backups = append(backups, &api.Backup{State: api.BackupReady, Damage: api.DamageMissingFiles})
	}
	if got := (api.Retention{Last: 3}).Expired(backups, time.UTC); !slices.Equal(got, backups[3:]) {
		t.Errorf("%d backups expire, want only the fourth", len(got))
	}
}
