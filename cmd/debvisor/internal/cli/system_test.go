//go:build linux

package cli

import (
	"os"
	"path/filepath"
	"testing"
)

func TestMonitoringIsExportedAndImported(t *testing.T) {
	t.Parallel()
	u, file := userOfDev(t, t.TempDir()), filepath.Join(t.TempDir(), "monitoring.jsonl")
	u.must("tenant create shop")
	u.must("metric add queue 7 --at 5m")
	u.must("metric add queue 8 --tenant shop")
	u.must("system export " + file)
	u.exits(statusConflict, "system export "+file, "already exists")
	u.must("metric delete queue --yes")
	u.must("tenant delete shop --yes")
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	const end = `{"end":true}` + "\n"
	cut := string(raw[:len(raw)-len(end)])
	u.exits(statusError, "system import "+writeIn(t, t.TempDir(), "cut", cut), "incomplete")
	u.says("metric get queue --since 1h", "no data")
	file = writeIn(t, t.TempDir(), "more", cut+`{"alert_rule":{"name":"busy","expr":"queue > 5","severity":"warning"}}`+"\n"+end)
	for range 2 {
		u.says("system import "+file, "alert rules 1", "do not exist here: tenant shop")
	}
	u.says("metric query last_over_time(queue[1h])", "tenant=default  7")
	u.says("system export "+file+"2", "alert rules 1")
}
