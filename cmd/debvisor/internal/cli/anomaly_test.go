//go:build linux

package cli

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

func TestReplayNeedsNoClusterAndNeverLooksAhead(t *testing.T) {
	t.Parallel()
	u, dir, random := &user{t: t}, t.TempDir(), rand.New(rand.NewPCG(1, 2))
	start := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	at := func(row int) time.Time { return start.Add(time.Duration(row) * 5 * time.Minute) }
	var lines []string
	for i := range 2000 {
		value := 10 + random.Float64() + map[int]float64{700: 50, 1200: 90, 1700: 400}[i]
		lines = append(lines, fmt.Sprintf("%s,%.2f\n", at(i).Format(time.DateTime), value))
	}
	replay := func(text, flags string) (alerts []replayAlert) {
		decodeJSON(t, u.must("anomaly replay -o json "+writeIn(t, dir, "cpu.csv", text)+flags), &alerts)
		return alerts
	}
	text := strings.Join(lines, "")
	for _, flags := range []string{"", " --detector zscore", " --detector iqr", " --detector ewma"} {
		all := replay(text, flags)
		if !slices.ContainsFunc(all, func(a replayAlert) bool { return a.Time.Equal(at(1200)) && a.Value > a.High }) {
			t.Fatalf("%s: %v", flags, all)
		}
		for _, cut := range []int{700, 701, 1210} {
			want := slices.DeleteFunc(slices.Clone(all), func(a replayAlert) bool { return !a.Time.Before(at(cut)) })
			if got := replay(strings.Join(lines[:cut], ""), flags); !slices.Equal(got, want) {
				t.Errorf("%s, the first %d rows: %v, want %v", flags, cut, got, want)
			}
		}
	}
	var excel []byte
	for _, unit := range utf16.Encode([]rune("\ufeffsep=;\r\n" + strings.NewReplacer(",", ";", ".", ",", "\n", "\r\n").Replace(text))) {
		excel = append(excel, byte(unit), byte(unit>>8))
	}
	if got, want := replay(string(excel), ""), replay(text, ""); !slices.Equal(got, want) {
		t.Errorf("UTF-16 with decimal commas: %v, want %v", got, want)
	}
	u.says("anomaly replay "+writeIn(t, dir, "cpu.csv", text), "EXPECTED", "2026-03-03T10:20:00Z")
	u.says("anomaly replay -o json "+writeIn(t, dir, "short.csv", lines[0]), "[]\n", "still learning")
	u.exits(statusError, "anomaly replay "+writeIn(t, dir, "bad.csv", lines[0]+"2026-03-02,Inf\n"), "line 2")
	u.exits(statusUsage, "anomaly replay cpu.csv --detector magic", "envelope, zscore")
}
