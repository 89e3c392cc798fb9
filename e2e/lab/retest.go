package lab

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// retestMargin is how long before the machine's own end its tests have to be
// over: what they were waiting for is told then.
const retestMargin = 30 * time.Second

// Retest runs tests of this very test binary once more on a Host, and tells
// their results as subtests of t. Pattern is as of go test's -run; OnHost tells
// them where they run. A test that is skipped on the
// host has failed: the host has what it asks for, or the test does not belong
// there. At least one must pass. Where labs cannot run, t is skipped.
//
// The files of the package are not there, but for those named in h.Files, whose
// paths are then absolute.
func (h Host) Retest(t *testing.T, pattern string) HostResult {
	t.Helper()
	Require(t)
	binary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"-test.v", "-test.count=1", "-test.run=" + pattern, "-test.parallel=4", fmt.Sprintf("-test.timeout=%v", max(h.timeout()-retestMargin, retestMargin))}
	begun := time.Now()
	result, err := h.Run(t.Context(), nil, binary, args...)
	if err != nil {
		t.Fatalf("%v\nand its tests printed:\n%s", err, result.Printed)
	}
	t.Logf("the tests ran on Debian's kernel for %v", time.Since(begun).Round(time.Second))
	result.report(t)
	return result
}

// report turns the output of a verbose test binary into subtests of t.
func (result HostResult) report(t *testing.T) {
	t.Helper()
	passed, bad := 0, false
	for _, one := range outcomes(result.Printed) {
		t.Run(one.test, func(t *testing.T) {
			switch one.result {
			case "PASS":
				passed++
				t.Logf("took %ss on the host", one.seconds)
			case "SKIP":
				bad = true
				t.Error("was skipped on the host")
			default:
				bad = true
				t.Errorf("failed on the host, where its tests said:\n%s", complaints(result.Printed))
			}
		})
	}
	if result.Status != 0 || bad || passed == 0 {
		t.Errorf("%d tests passed on the host and its test binary ended with status %d:\n%s", passed, result.Status, result.Printed)
	}
}

// OnHost reports whether this process was started by Run, and is on a Host.
func OnHost() bool { return os.Getenv(onHostEnv) == "1" }

// onHostEnv is set to 1 for programs on a Host.
const onHostEnv = "DEBVISOR_LAB_ON_HOST"

type outcome struct{ test, result, seconds string }

var outcomeLine = regexp.MustCompile(`(?m)^\s*--- (PASS|FAIL|SKIP): (\S+) \(([0-9.]+)s\)$`)

// outcomes reads what a verbose run of tests says.
func outcomes(printed string) []outcome {
	var out []outcome
	for _, found := range outcomeLine.FindAllStringSubmatch(strings.ReplaceAll(printed, "\r", ""), -1) {
		out = append(out, outcome{test: found[2], result: found[1], seconds: found[3]})
	}
	return out
}

var complaintLine = regexp.MustCompile(`(?m)^(=== NAME  .*|\s+\w+_test\.go:\d+: .*)$`)

// complaints is what tests said in a verbose run.
func complaints(printed string) string {
	return strings.Join(complaintLine.FindAllString(strings.ReplaceAll(printed, "\r", ""), -1), "\n")
}
