//go:build e2e

package cluster_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// lookEvery is how often the processes of all hosts are looked at.
const lookEvery = 50 * time.Millisecond

// answering is for how long a virtual CPU that stands still may execute between two looks:
// its hypervisor is asked things.
const answering = 100 * time.Microsecond

// watch looks all the time for processes that execute one VM, on whichever host.
type watch struct {
	id string // of the VM

	mu    sync.Mutex // guards what follows
	looks int
	one   int            // looks since whose last one a single process has executed the VM
	still int            // looks that found another one beside it, which stood still
	found map[int]runner // in the last look, by process
	twice string         // the first time that two had executed it
}

// runner is a process that has a VM.
type runner struct {
	host     string        // its control group
	executed time.Duration // that its virtual CPUs have
}

// startWatch watches over a VM until the test ends.
func startWatch(t *testing.T, id string) *watch {
	t.Helper()
	w, end := &watch{id: id}, make(chan struct{})
	var done sync.WaitGroup
	done.Go(func() {
		tick := time.NewTicker(lookEvery)
		defer tick.Stop()
		for {
			w.look()
			select {
			case <-end:
				return
			case <-tick.C:
			}
		}
	})
	t.Cleanup(func() {
		close(end)
		done.Wait()
	})
	return w
}

// look finds who has the VM. A guest that was frozen in time may be there for a moment longer
// than is planned, on a busy machine: what counts is who has executed something since the last look.
func (w *watch) look() {
	processes, _ := filepath.Glob("/proc/[0-9]*")
	found, executing := map[int]runner{}, []string{}
	for _, dir := range processes {
		line, err := os.ReadFile(filepath.Join(dir, "cmdline"))
		if err != nil || !bytes.Contains(line, []byte("\x00-uuid\x00"+w.id+"\x00")) {
			continue
		}
		pid, _ := strconv.Atoi(filepath.Base(dir))
		r, had := w.found[pid]
		if !had {
			group, _ := os.ReadFile(filepath.Join(dir, "cgroup"))
			r.host = string(bytes.TrimSpace(group[bytes.LastIndexByte(group, ':')+1:]))
		}
		was := r.executed
		if r.executed = executed(dir); had && r.executed > was+answering {
			executing = append(executing, fmt.Sprintf("process %d of %s", pid, r.host))
		}
		found[pid] = r
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.found = found
	w.looks++
	switch {
	case len(executing) > 1 && w.twice == "":
		w.twice = strings.Join(executing, " and ")
	case len(executing) == 1:
		w.one++
	}
	if len(found) > 1 {
		w.still++
	}
}

// executed is for how long the virtual CPUs of a hypervisor have executed.
func executed(dir string) (total time.Duration) {
	threads, _ := filepath.Glob(filepath.Join(dir, "task/*"))
	for _, thread := range threads {
		name, _ := os.ReadFile(filepath.Join(thread, "comm"))
		times, _ := os.ReadFile(filepath.Join(thread, "schedstat"))
		if first, _, ok := strings.Cut(string(times), " "); ok && bytes.HasPrefix(name, []byte("CPU ")) {
			n, _ := strconv.ParseInt(first, 10, 64)
			total += time.Duration(n)
		}
	}
	return total
}

// seen is in how many looks one process had executed the VM, and which two had at a time.
func (w *watch) seen() (one int, twice string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.one, w.twice
}

// check fails the test when two processes have executed the VM at a time.
func (w *watch) check(t *testing.T) {
	t.Helper()
	if _, twice := w.seen(); twice != "" {
		t.Fatalf("the VM runs twice: %s execute it", twice)
	}
}

// tell says how often was looked. A watch that saw nobody was blind.
func (w *watch) tell(t *testing.T) {
	t.Helper()
	w.check(t)
	w.mu.Lock()
	defer w.mu.Unlock()
	t.Logf("%sin %d looks at the processes of all hosts, %d saw one that executed the VM, and none saw two; %d found another one that stood still", lab.Note, w.looks, w.one, w.still)
	if w.one == 0 {
		t.Error("who executes the VM was never seen")
	}
}

// TestWhoExecutesAVMIsSeen has processes that look like hypervisors: the watch that
// TestRealGuestsFailOver rests on sees one that executes, and two, and none that stands still.
func TestWhoExecutesAVMIsSeen(t *testing.T) {
	t.Parallel()
	id, log := uuid.NewString(), filepath.Join(t.TempDir(), "log")
	start := func() *harness.Process {
		return harness.StartProcess(t, log, nil, "bash", "-c", `printf "CPU 0/TCG" >/proc/$$/comm; while :; do :; done`, "qemu", "-uuid", id, "-S")
	}
	still := start()
	harness.Until(t, time.Minute, "one stands still", func() (bool, string) {
		raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", still.PID()))
		if bytes.Contains(raw, []byte("(CPU 0/TCG) ")) {
			_ = syscall.Kill(still.PID(), syscall.SIGSTOP)
		}
		return bytes.Contains(raw, []byte("(CPU 0/TCG) T ")), fmt.Sprintf("%s, %v", raw, err)
	})
	w := startWatch(t, id)
	start()
	harness.Until(t, time.Minute, "one is seen", func() (bool, string) {
		one, twice := w.seen()
		if twice != "" {
			t.Fatalf("%s execute the VM, and one of them stands still", twice)
		}
		return one >= 5, fmt.Sprintf("%d looks saw one", one)
	})
	start()
	harness.Until(t, time.Minute, "two are seen", func() (bool, string) {
		_, twice := w.seen()
		return twice != "", "they are not"
	})
}
