//go:build linux

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMonitoringExportNeedsNoClusterAndKeepsOtherFiles(t *testing.T) {
	t.Parallel()
	u, dir := &user{t: t}, t.TempDir()
	export := "monitoring export --out " + dir
	u.exits(statusUsage, "monitoring export", "--out is required")
	u.says(export, "no cluster is configured", "needs an API key", "wrote 16 files")
	if dashboards, _ := filepath.Glob(dir + "/grafana/dashboards/*.json"); len(dashboards) != 10 {
		t.Errorf("dashboards: %v", dashboards)
	}
	key := writeIn(t, dir, "prometheus/debvisor.key", "mine")
	u.must(export)
	config := writeIn(t, dir, "prometheus/prometheus.yml", "mine")
	u.exits(statusConflict, export, "--out")
	for _, name := range []string{key, config} {
		if text, err := os.ReadFile(name); err != nil || strings.TrimSpace(string(text)) != "mine" {
			t.Errorf("%s was replaced: %v", name, err)
		}
	}
}
