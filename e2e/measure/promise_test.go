package measure_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/measure"
)

func TestAMissedPromiseIsSaidAndDecidesOnceThereIsEnough(t *testing.T) {
	t.Parallel()
	p := measure.Promise{What: "plugs pulled", Half: 12 * time.Second, Most: 15 * time.Second, Tells: 200}
	trials := func(n int, took float64, others ...float64) []float64 {
		return append(slices.Repeat([]float64{took}, n-len(others)), others...)
	}
	for name, c := range map[string]struct {
		took   []float64
		says   string
		missed bool
	}{
		"none":                         {nil, "0 plugs pulled", false},
		"all in time":                  {trials(200, 11), "99 of 100 at most 11.00 s (promised: 15s, reached)", false},
		"two of 200 may be late":       {trials(200, 11, 16, measure.Failed), "11.00 s (promised: 15s, reached), the longest for ever", false},
		"three may not":                {trials(200, 11, 16, 16, measure.Failed), "99 of 100 at most 16.00 s (promised: 15s, MISSED)", true},
		"half are late":                {trials(200, 12.5), "half of them took at most 12.50 s (promised: 12s, MISSED)", true},
		"few are late":                 {trials(10, 11, 16), "99 of 100 at most 16.00 s (promised: 15s, MISSED)", false},
		"a trial that failed is there": {trials(10, 11, measure.Failed), "99 of 100 at most for ever (promised: 15s, MISSED)", false},
	} {
		if said, missed := p.Judge(c.took); missed != c.missed || !strings.Contains(said, c.says) {
			t.Errorf("%s: got %v, %q, want %v, %q", name, missed, said, c.missed, c.says)
		}
	}
	if said, missed := (measure.Promise{What: "pauses"}).Judge(trials(5, 100)); missed || strings.Contains(said, "promised") {
		t.Errorf("nothing is promised, and it says %q", said)
	}
}

func TestWhatWasCountedIsListed(t *testing.T) {
	t.Parallel()
	counts := map[string]int{"fault pause": 3, "fault cut": 12, "election": 7}
	if got, want := measure.List(counts, "fault "), "cut 12, pause 3"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
