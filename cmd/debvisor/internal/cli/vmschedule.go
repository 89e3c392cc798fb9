package cli

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

// scheduleFlags change when snapshots of a VM are taken by themselves.
type scheduleFlags struct {
	none bool
	want api.SnapshotSchedule
}

func (f *scheduleFlags) flags(cmd *cobra.Command) {
	s := cmd.Flags()
	s.BoolVar(&f.none, "no-snapshots", false, "remove the snapshot schedule")
	s.DurationVar(&f.want.Every, "snapshot-every", 0, "take a snapshot at this interval, aligned to UTC, e.g. 6h")
	s.StringVar(&f.want.Cron, "snapshot-cron", "", "take snapshots on this cron schedule, e.g. '0 3 * * *'")
	s.StringVar(&f.want.TimeZone, "snapshot-time-zone", "", "time zone of --snapshot-cron (default UTC)")
	s.BoolVar(&f.want.Memory, "snapshot-memory", false, "include the RAM in scheduled snapshots if the VM is running")
	s.BoolVar(&f.want.Quiesce, "snapshot-quiesce", false,
		"freeze the guest's file systems for scheduled snapshots if the guest agent responds")
	for _, k := range f.keeps(&f.want) {
		s.IntVar(k.count, k.flag, 0, k.help)
	}
	cmd.MarkFlagsMutuallyExclusive("snapshot-every", "snapshot-cron")
}

// keepFlag is one rule of retention.
type keepFlag struct {
	flag  string
	count *int
	help  string
}

func (f *scheduleFlags) keeps(s *api.SnapshotSchedule) []keepFlag {
	return []keepFlag{
		{"snapshot-keep-last", &s.KeepLast, "keep the last N scheduled snapshots"},
		{"snapshot-keep-hourly", &s.KeepHourly, "keep the last N hourly snapshots"},
		{"snapshot-keep-daily", &s.KeepDaily, "keep the last N daily snapshots"},
		{"snapshot-keep-weekly", &s.KeepWeekly, "keep the last N weekly snapshots"},
		{"snapshot-keep-monthly", &s.KeepMonthly, "keep the last N monthly snapshots"},
	}
}

// edit puts into the VM what was given, and leaves the rest of its schedule.
func (f *scheduleFlags) edit(cmd *cobra.Command, vm *api.VM) error {
	var next api.SnapshotSchedule
	if vm.Snapshots != nil {
		next = *vm.Snapshots
	}
	given, any := cmd.Flags().Changed, false
	for _, c := range []struct {
		flag string
		set  func()
	}{
		{"snapshot-every", func() { next.Every, next.Cron = f.want.Every, "" }},
		{"snapshot-cron", func() { next.Every, next.Cron = time.Duration(0), f.want.Cron }},
		{"snapshot-time-zone", func() { next.TimeZone = f.want.TimeZone }},
		{"snapshot-memory", func() { next.Memory = f.want.Memory }},
		{"snapshot-quiesce", func() { next.Quiesce = f.want.Quiesce }},
	} {
		if given(c.flag) {
			any = true
			c.set()
		}
	}
	into, from := f.keeps(&next), f.keeps(&f.want)
	for i := range into {
		if given(into[i].flag) {
			any = true
			*into[i].count = *from[i].count
		}
	}
	switch {
	case f.none && any:
		return &usageError{err: api.Invalid("--no-snapshots", "cannot be combined with a snapshot schedule").
			Allow("either --no-snapshots or the --snapshot-* flags")}
	case f.none:
		vm.Snapshots = nil
	case any:
		vm.Snapshots = &next
	}
	return nil
}
