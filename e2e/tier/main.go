// Command tier runs tiers of the tests through gotestsum (see docs/testing.md):
//
//	tier [-run PATTERN] [-pkg PATHS] [-fresh] TIER...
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

	"github.com/debvisor/debvisor/e2e/internal/budget"
)

const (
	logDir         = "build/test"     // holds the output of go test -json and the CPU times of each step
	interruptGrace = 30 * time.Second // for interrupted tests to stop what they started
)

func main() {
	run := flag.String("run", "", "Run only the tests that match this pattern, as in go test -run")
	pkg := flag.String("pkg", "", "Run only the tests in these packages, e.g. ./fsm or ./plugins/...")
	gotestsum := flag.String("gotestsum", "gotestsum", "Path of gotestsum")
	fresh := flag.Bool("fresh", false, "Run tests again whose results are cached")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := runTiers(ctx, *gotestsum, flag.Args(), filter{run: *run, packages: strings.Fields(*pkg), fresh: *fresh})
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
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	sum := &summary{}
	began := budget.Start()
	for _, name := range expand(names...) {
		steps, ok := tiers[name]
		if !ok {
			return fmt.Errorf("unknown tier %q; the tiers are lab, %s", name, strings.Join(slices.Sorted(maps.Keys(tiers)), ", "))
		}
		for _, s := range steps {
			args, err := s.arguments(files, f)
			if err = errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			if args != nil {
				log := filepath.Join(logDir, name+"-"+s.name+".json")
				fmt.Printf("\n== %s: %s (log: %s)\n", name, s.name, log)
				runStep(ctx, gotestsum, os.Stdout, log, s.measured(root, log, args), sum, s.environment(root)...)
			}
		}
		fmt.Printf("\n== %s: done after %s\n", name, budget.Compare(name, time.Since(began)))
		began = time.Now()
	}
	if !sum.print(os.Stdout) {
		return errFailed
	}
	return nil
}

// coverEnv names the packages that make coverage instruments.
const coverEnv = "DEBVISOR_COVER"

// measured adds the arguments that record the CPU time of each test binary beside the log, and its coverage if that is asked for.
func (s step) measured(root, log string, args []string) []string {
	times := filepath.Join(root, strings.TrimSuffix(log, ".json")+".cpu")
	_ = os.Remove(times) // of the previous run
	if !slices.Contains(args, "-count=1") && os.Getenv(coverEnv) == "" {
		return args // go test caches no result of a wrapped binary
	}
	wrappers := []string{filepath.Join(root, "e2e/setup/cputime.sh"), times}
	if s.wrapper != "" {
		wrappers = append(wrappers, filepath.Join(root, s.wrapper))
	}
	if packages := os.Getenv(coverEnv); packages != "" {
		// go test would replace GOCOVERDIR with a temporary directory, and discard the counters of the processes that the tests start.
		dir := os.Getenv("GOCOVERDIR")
		wrappers = append(wrappers, "env", "GOCOVERDIR="+dir)
		args = slices.Concat([]string{"-covermode=atomic", "-coverpkg=" + packages}, args, []string{"-args", "-test.gocoverdir=" + dir})
	}
	return append([]string{`-exec="` + strings.Join(wrappers, `" "`) + `"`}, args...)
}

// environment names the binary that make has built, so that no package links its own. Coverage needs an instrumented one.
func (s step) environment(root string) []string {
	if os.Getenv(coverEnv) != "" || os.Getenv("DEBVISOR_BINARY") != "" {
		return s.env
	}
	return append(slices.Clone(s.env), "DEBVISOR_BINARY="+filepath.Join(root, "bin/debvisor"))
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
	if state := cmd.ProcessState; state != nil {
		sum.cpu += state.UserTime() + state.SystemTime()
	}
	before := len(sum.failed)
	if err := errors.Join(runErr, sum.read(log)); err != nil && len(sum.failed) == before {
		sum.failed = append(sum.failed, fmt.Sprintf("%s: %v", log, err))
	}
}
