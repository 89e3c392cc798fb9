//go:build e2e && !race

package api_test

import (
	"archive/zip"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestCronMatchesTheOracleInEveryZone(t *testing.T) {
	root, err := exec.CommandContext(t.Context(), "go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	zones, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	if err != nil {
		t.Skip("requires Go's zoneinfo.zip")
	}
	defer func() { _ = zones.Close() }()
	from, seen := time.Date(2026, 1, 15, 12, 0, 0, 0, time.UTC), map[string]bool{}
	for _, f := range zones.File {
		zone, err := time.LoadLocation(f.Name)
		if err != nil {
			t.Fatal(err)
		}
		// Zones whose clocks agree every quarter of an hour for all ten years are walked once.
		var offsets strings.Builder
		for at, last := from, 1; at.Year() < 2036; at = at.Add(15 * time.Minute) {
			if _, offset := at.In(zone).Zone(); offset != last {
				last = offset
				offsets.WriteString(at.In(zone).Format(time.RFC3339))
			}
		}
		if !seen[offsets.String()] {
			seen[offsets.String()] = true
			checkAgainstOracle(t, f.Name, from, from.AddDate(10, 0, 0))
		}
	}
	t.Logf("NOTE: cron agrees with the oracle in %d zones (%d distinct) for ten years", len(zones.File), len(seen))
}
