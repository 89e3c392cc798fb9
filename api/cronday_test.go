package api_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestCronFindsNthAndLastDays(t *testing.T) {
	for _, c := range []struct{ cron, zone, slots string }{
		{"0 3 * * TUE#2", "", "2027-05-11T03:00 2027-06-08T03:00 2027-07-13T03:00 2027-08-10T03:00 2027-09-14T03:00"},
		{"0 3 * * 7#1,fridayl", "", "2027-01-03T03:00 2027-01-29T03:00 2027-02-07T03:00"},
		{"0 3 * * 1#5", "", "2027-03-29T03:00 2027-05-31T03:00"},
		{"0 3 L Feb *", "", "2027-02-28T03:00 2028-02-29T03:00 2029-02-28T03:00"},
		{"0 3 15,l * *", "", "2100-02-15T03:00 2100-02-28T03:00 2100-03-15T03:00"},
		{"0 3 * 2 2L", "", "2027-02-23T03:00 2028-02-29T03:00"},
		{"0 3 L * MON#1", "", "2027-01-04T03:00 2027-01-31T03:00 2027-02-01T03:00"},
		{"30 2 * 3,10 SUNL", "Europe/Berlin", "2027-03-28T01:00 2027-10-31T00:30 2028-03-26T01:00"},
		{"0 23 L * *", "America/New_York", "2028-03-01T04:00 2028-04-01T03:00"},
	} {
		s := api.SnapshotSchedule{Cron: api.ExpandCron(c.cron), TimeZone: c.zone}
		var before time.Time
		for text := range strings.FieldsSeq(c.slots) {
			slot, err := time.Parse("2006-01-02T15:04", text)
			if err != nil {
				t.Fatal(err)
			}
			next, last := s.Next(before), s.Last(slot.Add(-time.Second))
			if !before.IsZero() && (!next.Equal(slot) || !last.Equal(before)) {
				t.Errorf("%s: got %v and %v, want %v and %v", c.cron, last, next, before, slot)
			}
			before = slot
		}
	}
}

func TestCronRefusesMisplacedNthAndLastDays(t *testing.T) {
	for _, days := range []string{"* * 2#0", "* * 2#6", "* * 8#1", "* * #2", "* * 2#", "* * 1-5#2", "* * 2#1#2", "* * L", "* * 8L",
		"* * 5L/2", "* * 5L,", "* * MON-FRIL", "2#2 * *", "5L * *", "L-1 * *", "LW * *", "* L *", "* 2 2#5", "30 2 2#5"} {
		if _, err := api.ParseCron(api.ExpandCron("0 3 " + days)); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("%s: got %v", days, err)
		}
	}
}

func TestNthAndLastDaysNeedVersion3InEveryKind(t *testing.T) {
	for cron, want := range map[string]uint32{"0 3 L * *": 3, "0 3 * * FRIL": 3, "0 3 * * 2#2": 3, "0 3 * JUL Fri": 0, "@daily": 0, "": 0} {
		vm := &api.VM{Snapshots: &api.SnapshotSchedule{Cron: cron}}
		for _, o := range []api.Versioned{&api.Job{Cron: cron}, &api.BackupPolicy{Cron: cron}, vm} {
			if got, _ := o.NeedsVersion(); got != want {
				t.Errorf("%T with %q needs version %d, want %d", o, cron, got, want)
			}
		}
	}
}

func TestCronWarnsOnlyWhereDebianRunsOnOtherDays(t *testing.T) {
	for days, want := range map[string]int{"1-7 * */7": 1, "*/2 * Mon": 1, "*/1 * 1": 1, "*,1 * 1": 1, "*/2 * */2": 1, "* * Fri-Sun": 1,
		"*/2 * *": 0, "* * */2": 0, "1,15 * 5": 0, "*/1 * 0-6": 0, "* * Sun-Tue": 0, "* * Fri-7": 0, "* * SUN#1": 0} {
		if got := api.CronWarnings("0 3 " + days); len(got) != want {
			t.Errorf("%s: got %q, want %d warnings", days, got, want)
		}
	}
}
