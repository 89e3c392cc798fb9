package strength_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/strength"
)

func history(schedule string, keep api.Retention) *strength.History {
	s := api.SnapshotSchedule{Cron: schedule}
	if every, err := time.ParseDuration(schedule); err == nil {
		s = api.SnapshotSchedule{Every: every}
	}
	var h strength.History
	h.Add(strength.CadenceOf(&s), keep, 0)
	return &h
}

func TestSchedulesAreComparedByTheirEffect(t *testing.T) {
	type keep = api.Retention
	week := keep{Daily: 8}
	for name, c := range map[string]struct {
		from, to *strength.History
		want     string
	}{
		"another hour":    {history("0 2 * * *", week), history("30 23 * * *", week), ""},
		"another form":    {history("0 2 * * *", week), history("24h", keep{Last: 8}), ""},
		"another weekday": {history("0 2 * * 1", week), history("0 2 * * 6", week), ""},
		"months":          {history("0 2 1 * *", keep{Last: 12}), history("0 2 15 * *", keep{Monthly: 12}), ""},
		"a covered rule":  {history("24h", keep{Daily: 30, Weekly: 4}), history("24h", keep{Daily: 30}), ""},
		"more often":      {history("24h", week), history("1h", week), ""},
		"yearly":          {history("0 2 * * *", week), history("0 2 1 1 *", week), "from 1d to 366d"},
		"weekdays":        {history("0 2 * * *", week), history("0 2 * * 1-5", week), "from 1d to 3d"},
		"office hours":    {history("0 8-19 * * *", week), history("0 8,19 * * *", week), "from 2h to 12h"},
		"displaced":       {history("0 2 * * *", keep{Last: 8}), history("2 * * * *", keep{Last: 8}), "from 7d to 7h"},
		"a first rule":    {history("24h", keep{}), history("24h", week), "from unlimited to 7d"},
		"thinner":         {history("24h", keep{Daily: 8, Yearly: 1000}), history("24h", keep{Daily: 2, Yearly: 1000}), "from 7d to 1d"},
		"never":           {history("24h", week), history("0 0 29 2 *", week), "from 1d to 1461d"},
	} {
		got := strings.Join(c.from.Falls(c.to, "backups"), "; ")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
