package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/e2e/leaks"
	"github.com/debvisor/debvisor/e2e/lint"
)

const (
	skipWord = "requires" // a skipped test names what the machine lacks with this word
	noteMark = "NOTE: "   // starts a log line that is shown even if the test passes

	slowestShown = 10
)

// summary holds the results of all steps. Subtests count as tests.
type summary struct {
	passed, skipped int
	failed, notes   []string
	seconds         map[string]float64 // by name, of top-level tests
	cpu             time.Duration      // of compiling, linking and running
}

// event is one line of go test -json.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64 // seconds
}

func (e event) name() string {
	return strings.TrimSpace(strings.TrimPrefix(e.Package, lint.Module+"/") + " " + e.Test)
}

// read adds the results in a log of go test -json.
func (s *summary) read(log string) error {
	raw, err := os.ReadFile(log)
	if err != nil {
		return err
	}
	var order []event
	outputs, results := map[event][]byte{}, map[event]string{}
	for line := range bytes.Lines(raw) {
		var e event
		if json.Unmarshal(line, &e) != nil || e.Package == "" {
			continue
		}
		key := event{Package: e.Package, Test: e.Test}
		if _, seen := outputs[key]; !seen {
			order = append(order, key)
		}
		outputs[key] = append(outputs[key], e.Output...)
		if slices.Contains([]string{"pass", "fail", "skip"}, e.Action) {
			results[key] = e.Action
			s.addDuration(e)
		}
	}
	secrets := leaks.New()
	for _, key := range order {
		name := key.name()
		if secret := secrets.Find(outputs[key]); secret != "" {
			s.failed = append(s.failed, name+" printed "+secret)
		} else if key.Test != "" {
			s.add(name, results[key], string(outputs[key]))
		}
	}
	return nil
}

func (s *summary) add(name, result, output string) {
	explained := false
	for line := range strings.Lines(output) {
		line = strings.TrimSpace(line)
		if _, note, ok := strings.Cut(line, noteMark); ok {
			s.notes = append(s.notes, name+": "+note)
		}
		ownLine := strings.HasPrefix(line, "=== ") || strings.HasPrefix(line, "--- ") // of go test, with the test's name
		explained = explained || !ownLine && strings.Contains(line, skipWord)
	}
	switch {
	case result == "pass":
		s.passed++
	case result == "fail":
		s.failed = append(s.failed, name)
	case result == "":
		s.failed = append(s.failed, name+" did not finish")
	case explained:
		s.skipped++
	default:
		s.failed = append(s.failed, name+" was skipped without saying what it "+skipWord)
	}
}

// addDuration keeps the longest time of a test and its subtests, because go test omits parallel subtests from their parent's time.
func (s *summary) addDuration(e event) {
	if e.Test == "" || e.Elapsed < 1 {
		return
	}
	if s.seconds == nil {
		s.seconds = map[string]float64{}
	}
	e.Test, _, _ = strings.Cut(e.Test, "/")
	s.seconds[e.name()] = max(s.seconds[e.name()], e.Elapsed)
}

func (s *summary) printSlowest(out io.Writer) {
	names := slices.Sorted(maps.Keys(s.seconds))
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(s.seconds[b], s.seconds[a]) })
	for _, name := range names[:min(slowestShown, len(names))] {
		fmt.Fprintf(out, "SLOW %4.0fs %s\n", s.seconds[name], name)
	}
}

// print writes the closing lines and reports whether the tier passed.
func (s *summary) print(out io.Writer) bool {
	if s.passed == 0 && len(s.failed) == 0 {
		s.failed = append(s.failed, "no test ran; check RUN, PKG and the tier (make check has the slow tests of the gate)")
	}
	s.printSlowest(out)
	if s.cpu > 0 {
		fmt.Fprintf(out, "CPU  %s, with compiling\n", s.cpu.Round(time.Second))
	}
	for _, note := range s.notes {
		fmt.Fprintln(out, "NOTE", note)
	}
	for _, failure := range s.failed {
		fmt.Fprintln(out, "FAIL", failure)
	}
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", s.passed, len(s.failed), s.skipped)
	return len(s.failed) == 0
}
