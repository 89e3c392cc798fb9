package cli

import (
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestACPUTopologyHasThreePositiveNumbers(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]api.CPUTopology{"": {}, "1:12:2": {Sockets: 1, Cores: 12, Threads: 2}} {
		if got, err := parseTopology(text); err != nil || got != want {
			t.Errorf("%q: got %+v, %v", text, got, err)
		}
	}
	for _, text := range []string{"4", "1:4", "1:4:2:1", "1::2", "1:0:2", "1:-4:2", "1x4x2", "1:99999:2"} {
		if got, err := parseTopology(text); err == nil {
			t.Errorf("%q was read as %+v", text, got)
		}
	}
}

func TestAnOverdueSnapshotIsNotShownAsAFutureOne(t *testing.T) {
	t.Parallel()
	slot := time.Date(2027, time.January, 1, 12, 0, 0, 0, time.UTC)
	var row vmRow
	row.Snapshots = &api.SnapshotSchedule{Every: time.Hour}
	if last, _ := snapshotTimes(&row, slot); last != "never" {
		t.Errorf("a VM without a node had its last snapshot at %s", last)
	}
	row.Instance = &api.Instance{SnapshotSlot: slot}
	for after, want := range map[time.Duration]string{time.Minute: "2027-01-01T13:00:00Z", 5 * time.Hour: "now"} {
		if last, next := snapshotTimes(&row, slot.Add(after)); last != "2027-01-01T12:00:00Z" || next != want {
			t.Errorf("after %v: got %s and %s, want %s next", after, last, next, want)
		}
	}
}
