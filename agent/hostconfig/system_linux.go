package hostconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/debvisor/debvisor/plugins"
)

const (
	commandTimeout = time.Minute // of a validation or a check
	restartTimeout = 5 * time.Minute
	packageTimeout = 20 * time.Minute
	outputBytesMax = 4 << 20
)

// Where a host with a Root simulates its packages and units.
const (
	simulatedPackages = "simulated/packages" // one installed package a line
	simulatedRestarts = "simulated/restarts" // one line for each restart of a unit
)

// commandError is a command that failed. Its output may hold secrets.
type commandError struct {
	program, output string
	err             error
}

// Error implements error.
func (e *commandError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("%s: %v: %s", e.program, e.err, strings.TrimSpace(e.output)), ": ")
}

// run returns the output of a command, and kills its process group after the timeout.
func (h Host) run(ctx context.Context, timeout time.Duration, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %v", timeout))
	defer cancel()
	output := &plugins.Beginning{Room: outputBytesMax}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...) // #nosec G204 -- its author may run commands on hosts
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = cmp.Or(h.Root, "/"), output, output, time.Second
	cmd.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1", "DEBVISOR_HOST_ROOT="+h.Root)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return "", &commandError{argv[0], string(output.Bytes()), cmp.Or(context.Cause(ctx), err)}
	}
	return string(output.Bytes()), nil
}

func (h Host) simulated(name string) []string {
	raw, _ := os.ReadFile(filepath.Join(h.Root, name)) // missing: nothing has happened yet
	return strings.Fields(string(raw))
}

func (h Host) setSimulated(name string, lines []string) error {
	return h.simulate(filepath.Join(h.Root, name), strings.Join(lines, "\n")+"\n")
}

// missingPackages returns those of the packages that are not installed.
func (h Host) missingPackages(ctx context.Context, names []string) ([]string, error) {
	if len(names) == 0 {
		return nil, nil
	}
	if h.Root != "" {
		return except(names, h.simulated(simulatedPackages)), nil
	}
	out, err := h.run(ctx, commandTimeout, "dpkg-query", "--show", "--showformat=${db:Status-Status} ${Package}\n")
	var installed []string
	for line := range strings.Lines(out) {
		// A package that is half installed was there before the rollout, which must then not remove it.
		if status, name, _ := strings.Cut(strings.TrimSpace(line), " "); status != "not-installed" && status != "config-files" {
			installed = append(installed, name)
		}
	}
	return except(names, installed), err
}

func except(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}

func (h Host) installPackages(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	if h.Root != "" {
		return h.setSimulated(simulatedPackages, append(h.simulated(simulatedPackages), names...))
	}
	install := append([]string{"apt-get", "install", "--quiet=2", "--yes", "--no-remove", "--no-install-recommends",
		"-o", "APT::Cmd::Pattern-Only=true", "-o", "DPkg::Lock::Timeout=120", "-o", "Dpkg::Options::=--force-confold"}, names...)
	_, err := h.run(ctx, packageTimeout, install...)
	if err != nil { // the package lists may be out of date
		_, _ = h.run(ctx, restartTimeout, "apt-get", "update", "--quiet=2") // the second attempt reports what matters
		_, err = h.run(ctx, packageTimeout, install...)
	}
	if err != nil {
		return err
	}
	if names, err = h.missingPackages(ctx, names); err == nil && len(names) > 0 {
		return fmt.Errorf("%s is a virtual package; name one that provides it", names[0])
	}
	return err
}

// removePackages uses dpkg, which refuses to remove a package that another one needs; apt-get would remove both.
func (h Host) removePackages(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	if h.Root != "" {
		return h.setSimulated(simulatedPackages, except(h.simulated(simulatedPackages), names))
	}
	_, err := h.run(ctx, packageTimeout, append([]string{"dpkg", "--remove"}, names...)...)
	return err
}

// restart restarts the units of changed files. When going back, it stops a unit whose own file is gone.
func (h Host) restart(ctx context.Context, changed map[string]file, back bool) error {
	var units []string
	reload := false
	for name, f := range changed {
		units, reload = append(units, f.Restart...), reload || strings.Contains(name, "/systemd/system/")
	}
	slices.Sort(units)
	if units = slices.Compact(units); h.Root != "" {
		return h.setSimulated(simulatedRestarts, append(h.simulated(simulatedRestarts), units...))
	}
	var errs []error
	if reload {
		_, err := h.run(ctx, restartTimeout, "systemctl", "daemon-reload")
		errs = append(errs, err)
	}
	for _, unit := range units {
		_, _ = h.run(ctx, commandTimeout, "systemctl", "reset-failed", unit) // a bad file may have exhausted its start limit
		state, _ := h.run(ctx, commandTimeout, "systemctl", "show", "--property=LoadState", "--value", unit)
		if back && strings.TrimSpace(state) == "not-found" {
			_, _ = h.run(ctx, restartTimeout, "systemctl", "stop", unit) // fails if it does not run
			continue
		}
		_, err := h.run(ctx, restartTimeout, "systemctl", "restart", unit)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
