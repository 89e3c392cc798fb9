//go:build e2e

package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/measure"
)

// What is promised of failover, and from how many trials on a missed promise fails a test.
var (
	plugsPromise = measure.Promise{What: "plugs pulled, until the VM writes elsewhere",
		Half: 12 * time.Second, Most: failoverWithin, Tells: 200}
	offsPromise = measure.Promise{What: "lost hosts confirmed to be off, from the command until the VM writes elsewhere",
		Half: offWithin, Most: offWithin, Tells: 100}
	killsPromise = measure.Promise{What: "leaders killed, until the next write",
		Half: 1200 * time.Millisecond, Most: 2500 * time.Millisecond, Tells: 1000}
	pausesPromise = measure.Promise{What: "leaders paused for 0.1 to 2 s, until the next write"}
)

// frozenTells is how many lost leaders tell whether at most one in 1,000 freezes a guest.
const frozenTells = 1000

// figures is what the trials of a test took, in seconds.
type figures struct {
	Plugs   []float64 // from the loss of a host to its VM writing elsewhere
	Offs    []float64 // from the word of an operator that it is off
	Kills   []float64 // without a write, after a leader was killed
	Pauses  []float64 // the same, after one stood still
	Lost    int       // guests that a kill or a pause has cost
	Watched int       // kills and pauses of which it is known how many guests they froze
	Frozen  int       // guests that these froze

	Real realFigures
}

// trial adds what one took. One that ends the test counts as well, as over every limit: the
// worst cases would be missing otherwise.
func (y *figures) trial(t *testing.T, all *[]float64, try func() time.Duration) {
	t.Helper()
	took := measure.Failed
	defer func() { *all = append(*all, took) }()
	took = try().Seconds()
}

// tell says how the figures stand to what is promised. Timings decide nothing before there
// are enough of them to tell.
func (y *figures) tell(t *testing.T) {
	t.Helper()
	for _, one := range []struct {
		promise measure.Promise
		took    []float64
	}{{plugsPromise, y.Plugs}, {offsPromise, y.Offs}, {killsPromise, y.Kills}, {pausesPromise, y.Pauses}} {
		said, missed := one.promise.Judge(one.took)
		t.Logf("NOTE: %s", said)
		if missed {
			t.Errorf("too slow: %s", said)
		}
	}
	y.tellSpared(t)
}

// tellSpared says what lost leaders have cost guests.
func (y *figures) tellSpared(t *testing.T) {
	t.Helper()
	frozen := y.Frozen*1000 <= y.Watched || y.Frozen == 0
	t.Logf("NOTE: %d guests were killed because a leader was killed or paused (promised: 0, %s), "+
		"and %d of %d such losses froze one (promised: 1 in 1,000, %s)",
		y.Lost, measure.Verdict(y.Lost == 0), y.Frozen, y.Watched, measure.Verdict(frozen))
	if y.Lost > 0 {
		t.Errorf("%d guests were killed because a leader was", y.Lost)
	}
	if y.Watched >= frozenTells && !frozen {
		t.Errorf("%d kills and pauses of leaders froze %d guests, want at most one by 1,000", y.Watched, y.Frozen)
	}
}

// wanted is the number of trials of a kind to reach: few more than the test has counted, or the
// number that the named environment variable gives.
func wanted(t *testing.T, name string, few, counted int) int {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return counted + few
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// trials are those of one kind.
type trials struct {
	counted func() int
	want    int
	try     func()
}

// trialsOf are those whose times are kept in all. Their number is as wanted says.
func trialsOf(t *testing.T, name string, few int, all *[]float64, try func()) trials {
	t.Helper()
	return trials{counted: func() int { return len(*all) }, want: wanted(t, name, few, len(*all)), try: try}
}

// inTurns tries one of each kind after the other until there are enough of all, or half the time
// of a long run is over: a test has two such parts.
func inTurns(t *testing.T, kinds ...trials) {
	t.Helper()
	for began, lasting, more := time.Now(), soakTime(t)/2, true; more; {
		more = false
		for _, kind := range kinds {
			if kind.counted() < kind.want {
				kind.try()
				more = lasting == 0 || time.Since(began) < lasting
			}
		}
	}
}

// soakTime is how long a long test may last, as the environment says; 0: it says nothing.
func soakTime(t *testing.T) time.Duration {
	t.Helper()
	text := os.Getenv("DEBVISOR_SOAK")
	if text == "" {
		return 0
	}
	lasting, err := time.ParseDuration(text)
	if err != nil {
		t.Fatalf("DEBVISOR_SOAK is no duration: %v; run it with: make soak SOAKTIME=1h", err)
	}
	return lasting
}

// TestFailoverInFigures pulls the plugs of hosts, and kills and pauses leaders, as often
// as it is told, and says how long each took. What a guest writes carries its gen, so that
// one that ever runs twice is seen; no kill or pause of a leader may cost a guest.
func TestFailoverInFigures(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		s, y := makeSupervised(t, nobody), &figures{}
		defer y.tell(t)
		s.Must("vm", "create", "web", "--cpus", "1", "--memory", "64MiB", "--ha", "lease")
		id := waitRunning(t, s.Client(10*time.Second), "web", 2*time.Minute).Name
		s.writes(id, 1, "")
		inTurns(t,
			trialsOf(t, "DEBVISOR_PLUGS", 1, &y.Plugs, func() { s.plug(y, id) }),
			trialsOf(t, "DEBVISOR_OFFS", 1, &y.Offs, func() { s.confirmOff(y, id) }))
		load := harness.StartLoad(t, s.Cluster, 4)
		load.Grow(20, time.Minute)
		executes := func() { s.executes(id) }
		inTurns(t,
			trialsOf(t, "DEBVISOR_KILLS", 2, &y.Kills, func() { s.spares(y, &y.Kills, load, executes, killed) }),
			trialsOf(t, "DEBVISOR_PAUSES", 2, &y.Pauses, func() { s.spares(y, &y.Pauses, load, executes, pausedAWhile) }))
		acked := load.Stop()
		s.Converge(time.Minute)
		s.Holds(s.Client(20*time.Second), acked)
		t.Logf("NOTE: the guest wrote %d times, and never under an older gen after a newer one", len(s.written(id)))
	})
}

// killed ends a leader, and starts it again at once.
func killed(leader *harness.Node) {
	leader.Kill()
	leader.Start()
}

// pausedAWhile has a leader stand still for up to two seconds.
func pausedAWhile(leader *harness.Node) {
	pause(leader, time.Duration(100+rand.IntN(1900))*time.Millisecond)
}

// plug takes the power from the host of a VM, and counts how long it takes until that
// writes elsewhere.
func (s *supervised) plug(y *figures, id string) {
	s.t.Helper()
	was := waitRunning(s.t, s.Client(10*time.Second), "web", time.Minute)
	i := s.index(s.Node(was.Owner))
	epoch := s.node(i).Epoch
	y.trial(s.t, &y.Plugs, func() time.Duration {
		began := time.Now()
		s.pull(i)
		if b := s.writes(id, was.Gen+1, ""); b.host == was.Owner {
			s.t.Fatalf("it writes %+v on the host that is lost", b)
		}
		return time.Since(began)
	})
	s.restore(i)
	s.back(i, epoch)
}

// confirmOff takes the power from the host of a VM and says so, once the others have a leader.
// It counts how long it takes from then on until the VM writes elsewhere.
func (s *supervised) confirmOff(y *figures, id string) {
	s.t.Helper()
	was := waitRunning(s.t, s.Client(10*time.Second), "web", time.Minute)
	victim := s.Node(was.Owner)
	i := s.index(victim)
	epoch := s.node(i).Epoch
	s.pull(i)
	s.Leader(s.Others(victim)...)
	y.trial(s.t, &y.Offs, func() time.Duration {
		began := time.Now()
		s.Must("node", "confirm-off", victim.Name, "--yes")
		s.writes(id, was.Gen+1, "")
		return time.Since(began)
	})
	s.restore(i)
	s.back(i, epoch)
}

// logged is how often the supervisors have said something of the guest of a VM that has
// that gen: what a guest leaves where it moved away is killed as well, and costs nobody anything.
func (s *supervised) logged(what string, of *api.Instance) (times int) {
	s.t.Helper()
	guest := fmt.Sprintf("vm=%s gen=%d", of.Name, of.Gen)
	for i := range s.Nodes {
		raw, err := os.ReadFile(s.supervisorLog(i))
		if err != nil {
			s.t.Fatal(err)
		}
		for line := range strings.Lines(string(raw)) {
			if strings.Contains(line, what) && strings.HasSuffix(strings.TrimSpace(line), guest) {
				times++
			}
		}
	}
	return times
}

// executes waits until a guest has written a hundred times, which takes it two seconds:
// its host's lease is renewed by then, and what a lost leader costs is not that of the last.
func (s *supervised) executes(id string) {
	s.t.Helper()
	begun := len(s.written(id))
	harness.Until(s.t, time.Minute, "a guest executes", func() (bool, string) {
		n := len(s.written(id)) - begun
		return n >= 100, fmt.Sprintf("it wrote %d times", n)
	})
}

// spares does something to the leader, and counts for how long nothing was written. The VM
// is to stay what it was: whether it was killed or frozen meanwhile is counted as well, by
// what the supervisors say. executes waits until the guest has done so for a while.
func (s *supervised) spares(y *figures, all *[]float64, load *harness.Load, executes func(), harm func(*harness.Node)) {
	s.t.Helper()
	c := s.Client(10 * time.Second)
	was := waitRunning(s.t, c, "web", time.Minute)
	const freezes, kills = "freezing VM", "killing VM"
	frozen, killed, lost := s.logged(freezes, was), s.logged(kills, was), 0
	defer func() { // also of a trial that ends the test, and what the last one has brought about late
		lost = max(lost, min(1, s.logged(kills, was)-killed))
		y.Watched, y.Frozen, y.Lost = y.Watched+1, y.Frozen+s.logged(freezes, was)-frozen, y.Lost+lost
	}()
	executes()
	leader := s.Leader()
	load.Grow(5, time.Minute)
	y.trial(s.t, all, func() time.Duration {
		harm(leader)
		return load.Grow(20, time.Minute)
	})
	leader.Ready(time.Minute)
	if is := waitRunning(s.t, c, "web", time.Minute); is.Gen != was.Gen || !is.StartedAt.Equal(was.StartedAt) {
		s.t.Logf("%s: the VM was taken from %s: %+v", leader.Name, was.Owner, api.Instance{Gen: is.Gen, Owner: is.Owner, Reason: is.Reason})
		lost = 1
	}
}
