package cli

import (
	"slices"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

func TestFlagsChangeWhatTheyNameOfASchedule(t *testing.T) {
	t.Parallel()
	daily := api.SnapshotSchedule{Cron: "0 3 * * *", Quiesce: true, KeepDaily: 7}
	for name, c := range map[string]struct {
		had   *api.SnapshotSchedule
		given []string
		want  *api.SnapshotSchedule // nil: none
		fails bool
	}{
		"nothing":         {&daily, nil, &daily, false},
		"a first one":     {nil, []string{"--snapshot-every", "6h", "--snapshot-keep-last", "4"}, &api.SnapshotSchedule{Every: 6 * time.Hour, KeepLast: 4}, false},
		"more of it":      {&daily, []string{"--snapshot-keep-weekly", "8"}, &api.SnapshotSchedule{Cron: "0 3 * * *", Quiesce: true, KeepDaily: 7, KeepWeekly: 8}, false},
		"another rhythm":  {&daily, []string{"--snapshot-every", "1h"}, &api.SnapshotSchedule{Every: time.Hour, Quiesce: true, KeepDaily: 7}, false},
		"less of it":      {&daily, []string{"--snapshot-quiesce=false", "--snapshot-keep-daily", "1"}, &api.SnapshotSchedule{Cron: "0 3 * * *", KeepDaily: 1}, false},
		"none":            {&daily, []string{"--no-snapshots"}, nil, false},
		"none and one":    {&daily, []string{"--no-snapshots", "--snapshot-every", "1h"}, nil, true},
		"two rhythms":     {nil, []string{"--snapshot-cron", "0 3 * * *", "--snapshot-every", "1h"}, nil, true},
		"not even a time": {nil, []string{"--snapshot-every", "often"}, nil, true},
	} {
		var f scheduleFlags
		vm := api.VM{Snapshots: c.had}
		cmd := &cobra.Command{Use: "set", SilenceUsage: true, SilenceErrors: true, RunE: func(cmd *cobra.Command, _ []string) error { return f.edit(cmd, &vm) }}
		f.flags(cmd)
		cmd.SetArgs(slices.Concat([]string{}, c.given))
		err := cmd.ExecuteContext(t.Context())
		same := c.fails || (vm.Snapshots == nil) == (c.want == nil) && (c.want == nil || *vm.Snapshots == *c.want)
		if (err != nil) != c.fails || !same {
			t.Errorf("%s: got %+v, %v; want %+v", name, vm.Snapshots, err, c.want)
		}
	}
	if daily.KeepWeekly != 0 {
		t.Error("the schedule that was read is written into")
	}
}
