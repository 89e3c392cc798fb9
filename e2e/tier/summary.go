package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/e2e/leaks"
	"github.com/debvisor/debvisor/e2e/lint"
)

const (
	skipWord = "requires" // a skipped test names what the machine lacks with this word
	noteMark = "NOTE: "   // starts a log line that is shown even if the test passes
)

// summary holds the results of all steps. Subtests count as tests.
type summary struct {
	passed, skipped int
	failed, notes   []string
}

// event is one line of go test -json.
type event struct{ Action, Package, Test, Output string }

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
		}
	}
	secrets := leaks.New()
	for _, key := range order {
		name := strings.TrimSpace(strings.TrimPrefix(key.Package, lint.Module+"/") + " " + key.Test)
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

// print writes the closing lines and reports whether the tier passed.
func (s *summary) print(out io.Writer) bool {
	if s.passed == 0 && len(s.failed) == 0 {
		s.failed = append(s.failed, "no test ran; check RUN, PKG and the tier")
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
