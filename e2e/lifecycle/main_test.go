// Package lifecycle_test plays an administrator on the simulator or on libvirt, and compares the product with a model after each step.
//
// To add an operation, write a method of world that returns at once if it does not apply, runs commands, and updates the
// model. List it in operations. To add an invariant, extend world.check. After a fault, recover only with world.followAdvice.
// docs/testing.md lists what the scenarios leave out, and why.
package lifecycle_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

var (
	duration   = flag.Duration("lifecycle.time", 0, "Play scenarios with new seeds for this long (default: short, fixed scenarios)")
	firstSeed  = flag.Int("lifecycle.seed", 0, "Seed of the first scenario with -lifecycle.time (default: random)")
	replay     = flag.String("lifecycle.steps", "", "Play exactly these steps, as a failure prints them")
	shrinkTime = flag.Duration("lifecycle.shrink", 3*time.Minute, "Maximum time for shortening a failing scenario")
	settleTime = flag.Duration("lifecycle.settle", 90*time.Second, "Maximum time to wait for background work")
	trace      = flag.Bool("lifecycle.trace", false, "Log each command when it starts")
	keepDir    = flag.String("lifecycle.keep", "", "Directory for the logs and the state of failed scenarios")
)

// The scenarios of the gate.
const (
	gateSeed  = 1
	gateSteps = 60

	gateFaults = "layout:1 standby-migrate:1 restore-cluster:2 lose-disk:1 lose-host:3"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func TestNoSequenceOfEventsLosesData(t *testing.T) {
	if simulated.playRequested(t) {
		return
	}
	steps := slices.DeleteFunc(scenarios.Example(gateSeed), func(s step) bool { return operations[s.name].slow })
	simulated.examine(t, "gate", append(steps[:gateSteps], step{name: "lose-store"}))
	simulated.examine(t, "gate-faults", parseSteps(t, gateFaults))
}

// playRequested plays the scenarios that the flags ask for, and reports whether there were any.
func (p platform) playRequested(t *testing.T) bool {
	switch {
	case *replay != "":
		p.examine(t, "replay", parseSteps(t, *replay))
	case *duration > 0:
		p.playSeeds(t)
	default:
		return false
	}
	return true
}

func (p platform) playSeeds(t *testing.T) {
	first := cmp.Or(*firstSeed, rand.IntN(1e9))
	seed := first
	played := map[string]int{}
	total := 0
	for began := time.Now(); time.Since(began) < *duration; seed++ {
		steps := append([]step{layoutOf(seed)}, scenarios.Example(seed)...)
		if p.stepsMax > 0 {
			steps = steps[:p.stepsMax]
		}
		for _, s := range p.examine(t, fmt.Sprint("seed-", seed), steps) {
			played[s.name]++
			total++
		}
	}
	t.Logf("NOTE: seeds %d to %d played %d steps: %v", first, seed-1, total, played)
}

// step is an operation with the seed of its choices. It is valid in every state, so any part of a scenario is a scenario.
type step struct {
	name   string
	choice uint64
}

func (s step) String() string { return fmt.Sprintf("%s:%d", s.name, s.choice) }

func parseSteps(t *testing.T, text string) (steps []step) {
	for word := range strings.FieldsSeq(text) {
		name, number, _ := strings.Cut(word, ":")
		choice, err := strconv.ParseUint(number, 10, 64)
		if err != nil || operations[name].run == nil {
			t.Fatalf("invalid step %q: write OPERATION:NUMBER", word)
		}
		steps = append(steps, step{name, choice})
	}
	return steps
}

// scenarios shuffles the operations, each as often as its weight says.
var scenarios = rapid.Custom(func(t *rapid.T) []step {
	var deck []step
	choice := rapid.Uint64Range(0, 9999).Draw(t, "first choice")
	for _, name := range slices.Sorted(maps.Keys(operations)) {
		for range operations[name].weight {
			deck = append(deck, step{name, choice})
			choice++
		}
	}
	return rapid.Permutation(deck).Draw(t, "order")
})

// outcome is the result of one scenario.
type outcome struct {
	played   []step // those that applied
	commands []string
	broken   *violation
}

// examine plays a scenario, reports its shortest failing part, and returns the steps that applied.
func (p platform) examine(t *testing.T, name string, steps []step) []step {
	first := p.play(t, name, steps)
	if first.broken == nil {
		return first.played
	}
	deadline := time.Now().Add(*shrinkTime)
	short := shrink(first, func(steps []step) outcome {
		if time.Now().After(deadline) {
			return outcome{}
		}
		return p.play(t, name+"-shorter", steps)
	})
	t.Errorf("%s: %s\n\n%s\n\n%s\n\nreplay with: make %s STEPS='%s'", name, short.broken.rule,
		strings.Join(short.commands, "\n"), short.broken.detail, p.target, strings.Trim(fmt.Sprint(short.played), "[]"))
	return first.played
}

// shrink omits ever smaller runs of steps while the same rule breaks. Each attempt starts new clusters, which is too slow
// for the thousands of attempts of rapid's own shrinker.
func shrink(best outcome, attempt func([]step) outcome) outcome {
	for size := len(best.played) / 2; size > 0; size /= 2 {
		for at := 0; at < len(best.played)-1; {
			end := min(at+size, len(best.played)-1) // the last step is the one that fails
			tried := attempt(slices.Concat(best.played[:at], best.played[end:]))
			if tried.broken != nil && tried.broken.rule == best.broken.rule {
				best = tried
			} else {
				at = end
			}
		}
	}
	return best
}

func TestShrinkingKeepsOnlyTheStepsThatMatter(t *testing.T) {
	steps := scenarios.Example(gateSeed)
	needed := []step{steps[3], steps[40], steps[len(steps)-1]}
	attempt := func(steps []step) outcome {
		if slices.Contains(steps, needed[0]) && slices.Contains(steps, needed[1]) {
			return outcome{played: steps, broken: &violation{rule: "planted"}}
		}
		return outcome{played: steps, broken: &violation{rule: "another"}}
	}
	if got := shrink(attempt(steps), attempt).played; !slices.Equal(got, needed) {
		t.Errorf("got %v, want %v", got, needed)
	}
}

func (p platform) play(t *testing.T, name string, steps []step) (out outcome) {
	t.Run(name, func(t *testing.T) {
		w := newWorld(t, p)
		out.broken = catch(func() {
			l := layouts[0]
			if steps[0].name == layoutStep {
				l = layouts[steps[0].choice%uint64(len(layouts))]
				out.played = append(out.played, steps[0])
			}
			w.setUp(l)
			w.commands = nil
			for _, s := range steps {
				out.played = append(out.played, s)
				if slices.Contains(p.omits, s.name) || !w.perform(s) {
					out.played = out.played[:len(out.played)-1]
				}
			}
			w.checkBackups()
			w.checkInSync()
		})
		out.commands = w.commands
		if out.broken != nil && *keepDir != "" {
			w.keepEvidence(filepath.Join(*keepDir, name))
		}
	})
	return out
}

// keepEvidence saves what a failure cannot be explained without, because a scenario's files go with it.
func (w *world) keepEvidence(dir string) {
	check(os.MkdirAll(dir, 0o700))
	for _, r := range w.regions() {
		var state strings.Builder
		for _, line := range []string{"health", "vm list", "volume list", "standby list", "backup list", "task list", "vm copies --unowned"} {
			state.WriteString(r.Run(append(strings.Fields(line), "-o", "wide")...).String() + "\n")
		}
		check(os.WriteFile(filepath.Join(dir, r.name+".txt"), []byte(state.String()), 0o600))
		for _, n := range r.Nodes {
			log, _ := os.ReadFile(n.LogFile()) // a node that has never started has none
			check(os.WriteFile(filepath.Join(dir, r.name+"-"+n.Name+".log"), log, 0o600))
		}
	}
}

// violation is a broken rule. It travels as a panic, because a failed test could not go on to shrink its scenario.
type violation struct{ rule, detail string }

func fail(rule, format string, args ...any) {
	panic(&violation{rule, fmt.Sprintf(format, args...)})
}

func check(err error) {
	if err != nil {
		fail("a file or the API cannot be used", "%v", err)
	}
}

func catch(run func()) (broken *violation) {
	defer func() {
		cause := recover()
		broken, _ = cause.(*violation)
		if cause != nil && broken == nil {
			panic(cause)
		}
	}()
	run()
	return nil
}

// eventually repeats checks of something that the product does in the background.
func eventually(checks func()) {
	for began := time.Now(); time.Since(began) < *settleTime; harness.Pause(50 * time.Millisecond) {
		if catch(checks) == nil {
			return
		}
	}
	checks()
}
