package progress

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	processInterval = 5 * time.Second
	processBytesMin = 4 << 10       // in one interval; keepalives and timers cause less
	flushBytesMin   = 256 * api.MiB // by which the page cache's unwritten data must shrink
)

// Follow counts what a process of this host reads and writes, until stop is called. It suits work that reports nothing itself.
func (p *Phase) Follow(pid int) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	file := fmt.Sprintf("/proc/%d/io", pid)
	calls := growthOf(file, "rchar", "wchar")
	blocks := growthOf(file, "read_bytes", "write_bytes") // asynchronous I/O appears only here
	var running sync.WaitGroup
	running.Go(func() {
		every(ctx, processInterval, func() {
			bytes := max(calls(), blocks())
			if bytes >= processBytesMin {
				p.Add(bytes)
			}
		})
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// growthOf returns a function that says how much counters have grown since its last call.
func growthOf(file string, names ...string) func() int64 {
	sum := sumCounters(file, names...)
	return func() int64 {
		before := sum
		sum = sumCounters(file, names...)
		return sum - before
	}
}

// writeback recognizes a long flush, during which only the kernel knows of progress. Only a new low of the host's unwritten data
// counts, so other writers cannot hide a stall forever.
type writeback struct {
	lowBytes int64 // 0: not read yet
	running  bool  // the last progress was that of a flush
}

func (w *writeback) shrinks() bool {
	now := max(1, sumCounters("/proc/meminfo", "Dirty", "Writeback")<<10)
	w.running = now <= w.lowBytes-flushBytesMin
	if w.running || w.lowBytes == 0 {
		w.lowBytes = now
	}
	return w.running
}

// sumCounters adds up lines of the form "name: 123". A file that cannot be read has none.
func sumCounters(file string, names ...string) (sum int64) {
	text, _ := os.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) > 1 && slices.Contains(names, strings.TrimSuffix(fields[0], ":")) {
			n, _ := strconv.ParseInt(fields[1], 10, 64)
			sum += n
		}
	}
	return sum
}
