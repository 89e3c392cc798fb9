package cli

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestAWaitLeavesItsStepsOnlyIfItWasLongOrFailed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		terminal, fails bool
		lasts           time.Duration
		want            string
	}{
		"short":                 {},
		"long":                  {lasts: 2 * quietWait, want: "one\ntwo\n"},
		"failed":                {fails: true, want: "two\n"},
		"on a terminal":         {terminal: true, want: "\r\x1b[Kone\r\x1b[Ktwo\r\x1b[K"},
		"failed, on a terminal": {terminal: true, fails: true, want: "\r\x1b[Kone\r\x1b[Ktwo\n"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var errOut bytes.Buffer
			a := newApp(strings.NewReader(""), nil, &errOut, func(string) string { return "" })
			a.terminal = c.terminal
			a.width = 80
			p := a.waitProgress()
			p.step("one")
			<-time.After(c.lasts) // in virtual time
			p.step("two")
			if !c.fails {
				p.succeeded()
			}
			p.end()
			if got := errOut.String(); got != c.want {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		})
	}
}

func TestEverydayCommandsReportEachResultOnce(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("vm create web --cpus 1 --memory 128MiB --disk 16MiB")
	u.says("vm clone web copy --plan", "+ vm default/copy")
	u.says("vm restart web", "again")
	u.says("vm disk resize web root 32MiB --plan", "32MiB")
	u.exits(statusUsage, "vm top", "see top")
	u.must("vm create diskless --memory 128MiB")
	u.must("vm clone diskless second")

	if out := u.must("vm set web --cpus 8 --memory 1GiB").out; strings.Count(out, "pending:") != 2 || strings.Contains(out, "_bytes") {
		t.Errorf("want the CPUs and the memory pending:\n%s", out)
	}
	var stats api.VMStats
	u.eventually("the VM has statistics", func() bool { return u.run(t, "vm", "stats", "web").status == statusDone })
	decodeJSON(t, u.must("vm stats web -o json"), &stats)
	if stats.CPUs != 1 {
		t.Errorf("the statistics count %d CPUs, and the guest has 1", stats.CPUs)
	}
}

func TestConcurrentCommandsAddAllOfTheirDNSValues(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("dns zone create shop --domain example.com --nameserver ns.example.net")
	const commands = 6
	var all sync.WaitGroup
	for i := range commands {
		all.Go(func() {
			if got := u.run(t, "dns", "record", "add", "shop", "www", "A", fmt.Sprint("192.0.2.", i+1)); got.status != statusDone {
				t.Errorf("status %d: %s", got.status, got.err)
			}
		})
	}
	all.Wait()
	var record api.DNSRecord
	decodeJSON(t, u.must("dns record show shop-www-a -o json"), &record)
	if len(record.Values) != commands {
		t.Errorf("the record has %v", record.Values)
	}
}
