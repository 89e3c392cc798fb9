// Command tier runs tiers of the tests through gotestsum (see docs/testing.md):
//
//	tier [-run PATTERN] [-pkg PATHS] TIER...
//
// It fails when a test fails, when a skipped test does not say what it requires, when a test prints
// a secret, and when no test runs. Its last line is "N passed, N failed, N skipped".
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	logDir         = "build/test"     // holds the output of go test -json for each step
	interruptGrace = 30 * time.Second // for interrupted tests to stop what they started
)

func main() {
	run := flag.String("run", "", "Run only the tests that match this pattern, as in go test -run")
	pkg := flag.String("pkg", "", "Run only the tests in these packages, e.g. ./fsm or ./plugins/...")
	gotestsum := flag.String("gotestsum", "gotestsum", "Path of gotestsum")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := runTiers(ctx, *gotestsum, flag.Args(), filter{run: *run, packages: strings.Fields(*pkg)})
	stop()
	if errors.Is(err, errFailed) {
		os.Exit(1)
	} else if err != nil {
		fmt.Fprintln(os.Stderr, "tier:", err)
		os.Exit(2)
	}
}

// errFailed means that the summary has reported the failure.
var errFailed = errors.New("tests failed")

func runTiers(ctx context.Context, gotestsum string, names []string, f filter) error {
	files, err := findTestFiles(".")
	if err != nil {
		return err
	}
	if err := errors.Join(f.check(files), os.MkdirAll(logDir, 0o755)); err != nil {
		return err
	}
	sum := &summary{}
	for _, name := range expand(names...) {
		steps, ok := tiers[name]
		if !ok {
			return fmt.Errorf("unknown tier %q; the tiers are lab, %s", name, strings.Join(slices.Sorted(maps.Keys(tiers)), ", "))
		}
		began := time.Now()
		for _, s := range steps {
			args, err := s.arguments(files, f)
			if err = errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			if args != nil {
				log := filepath.Join(logDir, name+"-"+s.name+".json")
				fmt.Printf("\n== %s: %s (log: %s)\n", name, s.name, log)
				runStep(ctx, gotestsum, os.Stdout, log, withCoverage(args), sum, s.env...)
			}
		}
		fmt.Printf("\n== %s took %s\n", name, time.Since(began).Round(time.Second))
	}
	if !sum.print(os.Stdout) {
		return errFailed
	}
	return nil
}

// withCoverage instruments the packages that make coverage names. go test would replace GOCOVERDIR with a temporary
// directory, and discard the counters of the processes that the tests start.
func withCoverage(args []string) []string {
	packages, dir := os.Getenv("DEBVISOR_COVER"), os.Getenv("GOCOVERDIR")
	if packages == "" {
		return args
	}
	cover := []string{"-covermode=atomic", "-coverpkg=" + packages, "-exec=env 'GOCOVERDIR=" + dir + "'"}
	return slices.Concat(cover, args, []string{"-args", "-test.gocoverdir=" + dir})
}

// runStep runs go test with args and adds its results to the summary.
func runStep(ctx context.Context, gotestsum string, out io.Writer, log string, args []string, sum *summary, env ...string) {
	_ = os.Remove(log) // a step that cannot start must not report the previous run
	own := []string{"--format=pkgname", "--format-hide-empty-pkg", "--format-icons=text", "--jsonfile=" + log, "--"}
	cmd := exec.CommandContext(ctx, gotestsum, append(own, args...)...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Env = append(os.Environ(), env...)
	if slices.Contains(args, "-race") {
		cmd.Env = append(cmd.Env, "CGO_ENABLED=1")
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = interruptGrace
	runErr := cmd.Run()
	before := len(sum.failed)
	if err := errors.Join(runErr, sum.read(log)); err != nil && len(sum.failed) == before {
		sum.failed = append(sum.failed, fmt.Sprintf("%s: %v", log, err))
	}
}
