package agent

import (
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/hung"
)

// restartDelays lists what a guest waits before it is started again after it
// ended by itself, or after its start failed.
func restartDelays() []time.Duration {
	return []time.Duration{0, time.Second, 5 * time.Second, 30 * time.Second, time.Minute}
}

// guest is what the agent remembers of a VM between two looks at it. Losing
// it at a restart costs a delay, nothing else. Only the job of its key uses
// it, but for waits.
type guest struct {
	checked checkedSeed

	ends      int       // in a row
	noticed   bool      // the end of the guest was seen and nothing has started since
	why       string    // how it ended
	drift     string    // what is shown of that
	restarts  uint64    // as to be reported
	notBefore time.Time // of the next start
	revision  uint64    // of the VM and …
	gen       uint64    // … gen that notBefore is about: a change of either ends the wait
	failure   string    // of the last start
	unstarted bool      // the last start has failed or waits, so a listing from its time may show a guest that never ran
	startedAt time.Time // of the guest that runs
	seenAt    time.Time // when that was noticed
	reason    string    // that goes with it
	askedAt   time.Time // when the guest was first asked to stop
	askedBy   string    // see stopRequest.by
	forced    bool      // it was asked, and did not shut down in time
	ending    string    // how that ended it, for people
	heeded    time.Time // when somebody asked last on this machine

	updates     int       // in a row that did not do all
	updateAfter time.Time // the next one, unless the VM is edited
	updateOf    uint64    // revision that it is about
	updateError string    // of the last one

	readyAt time.Time // since when only its turn has kept it from starting

	pauseError string // why the last pause or resume failed

	protectFailures int    // attempts in a row to protect or release it
	protectObstacle string // why that cannot be done, or keeps failing

	lockedAt time.Time // when the hypervisor last refused a start for a locked disk; zero: it did not refuse the last one

	resumedAt time.Time // when it was last resumed after a failed write

	locksLost      bool      // permanently, for this run of the guest
	locksCheckedAt time.Time // see checkLostLocks

	clockAttempts int // left to set its clock, which is behind

	sharedCPUs []int // host CPUs that it may have been confined to; nil: all
	confined   bool  // that is certain
}

// guests is every guest that the agent has looked at.
type guests struct {
	mu    sync.Mutex // guards the maps
	byID  map[string]*guest
	waits map[string]map[string]bool // ID of a volume or image to the VMs that wait for it

	obstacles map[string]string // see startObstacle

	lockChecks hung.Guard[bool] // see checkLostLocks
}

func (g *guests) of(id string) *guest {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.byID == nil {
		g.byID, g.waits = map[string]*guest{}, map[string]map[string]bool{}
	}
	one := g.byID[id]
	if one == nil {
		one = &guest{}
		g.byID[id] = one
	}
	return one
}

func (g *guests) known(id string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.byID[id] != nil
}

func (g *guests) forget(id string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.byID, id)
	delete(g.obstacles, id)
	for _, vms := range g.waits {
		delete(vms, id)
	}
}

// wait notes that the VM waits for a volume or image.
func (g *guests) wait(id, thing string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.waits[thing] == nil {
		g.waits[thing] = map[string]bool{}
	}
	g.waits[thing][id] = true
}

// waiting takes the VMs that wait for a volume or image.
func (g *guests) waiting(thing string) []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []string
	for id := range g.waits[thing] {
		out = append(out, id)
	}
	delete(g.waits, thing)
	return out
}

// runs notes that the guest executes.
func (g *guest) runs(vm *api.VM, startedAt, now time.Time) {
	if !g.startedAt.Equal(startedAt) || g.seenAt.IsZero() {
		g.startedAt, g.seenAt = startedAt, now
		g.reason = ""
		g.locksLost = false
		if g.noticed {
			g.reason = "restarted: " + g.why
		}
	}
	if now.Sub(g.seenAt) > vm.Restart.Row() {
		g.ends = 0
	}
	g.noticed, g.failure, g.drift, g.askedAt, g.ending = false, "", "", time.Time{}, ""
	g.forced = false
}

// ended notes once that the guest ended by itself.
func (g *guest) ended(row *api.Instance, vm *api.VM, why, drift string, now time.Time) {
	if g.noticed {
		return
	}
	if !g.seenAt.IsZero() && now.Sub(g.seenAt) > vm.Restart.Row() {
		g.ends = 0
	}
	g.noticed, g.why, g.drift, g.restarts = true, why, drift, row.Restarts+1
	g.delay(row, vm, now)
}

// delay puts off the next start.
func (g *guest) delay(row *api.Instance, vm *api.VM, now time.Time) {
	if g.revision != vm.Modified || g.gen != row.Gen {
		g.ends = 0 // of what it was, or of another time here
	}
	delays := restartDelays()
	wait := delays[min(g.ends, len(delays)-1)]
	if vm.Restart != nil {
		wait = max(wait, vm.Restart.Delay)
	}
	g.notBefore = now.Add(wait)
	g.ends++
	g.revision, g.gen = vm.Modified, row.Gen
}

// waitLeft is how long to wait until the next start. A change of the VM, or of
// its owner, ends the wait.
func (g *guest) waitLeft(row *api.Instance, vm *api.VM, now time.Time) time.Duration {
	if g.revision != vm.Modified || g.gen != row.Gen {
		return 0
	}
	return max(0, g.notBefore.Sub(now))
}

// reportOf begins a report that repeats what the row says for good.
func reportOf(row *api.Instance, state, reason string) fsm.InstanceReport {
	return fsm.InstanceReport{VM: row.Name, Gen: row.Gen, State: state, Reason: reason,
		Simulated: row.Simulated, Restarts: row.Restarts, RestartedTask: row.RestartedTask, GaveUp: gaveUp(row), StoredSecrets: row.StoredSecrets}
}
