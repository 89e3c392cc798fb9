package daemon

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/debvisor/debvisor/internal/lib/atomicfile"
	"github.com/debvisor/debvisor/plugins"
)

const (
	powerOffTimeout = 30 * time.Second // of the command that begins it
	exitBySignal    = 128
)

// Machine is the only way from this service to the host.
type Machine struct {
	// Simulated reports whether the node only plays a host. It is known once the node has chosen its hypervisor.
	Simulated    func() bool
	SimulatedDir string
	Systemd      bool           // the agent is a system service; one that a test or a developer has started is not
	Runner       plugins.Runner // nil: host commands are off

	SimulatedWatchdog bool // it ends only the node's own processes
	Supervisor        func() (*os.Process, error)
}

func (m Machine) bootFile() string { return filepath.Join(m.SimulatedDir, "boot-id") }

func (m Machine) bootID() string {
	if m.Simulated() {
		id, _ := os.ReadFile(m.bootFile()) // there is none before the first power-off
		return "simulated-" + strings.TrimSpace(string(id))
	}
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // the agent cannot run without /proc
	return strings.TrimSpace(string(id))
}

// ownsHostObstacle says why this node may neither power off nor reset its machine; empty: it may.
func (m Machine) ownsHostObstacle() string {
	switch {
	case m.Simulated():
		return "its host is simulated"
	case !m.Systemd:
		return "its agent does not run as a systemd service"
	}
	return ""
}

func (m Machine) powerOffObstacle() string {
	if m.Runner == nil {
		return "host_commands is not enabled in its agent.hcl"
	}
	return m.ownsHostObstacle()
}

func (m Machine) resetObstacle() string {
	if m.SimulatedWatchdog {
		return ""
	}
	return m.ownsHostObstacle()
}

// powerOff does nothing to a machine with an obstacle. The next start of a simulated node counts as a boot.
func (m Machine) powerOff(ctx context.Context) error {
	if m.Simulated() {
		if err := os.MkdirAll(m.SimulatedDir, 0o700); err != nil {
			return err
		}
		return atomicfile.Write(m.bootFile(), []byte(rand.Text()), 0o600)
	}
	if m.powerOffObstacle() != "" {
		return nil
	}
	// The pause lets the start of the command be confirmed. The shutdown may then kill it.
	argv := []string{"/bin/sh", "-c", "sleep 1; exec systemctl poweroff --ignore-inhibitors"}
	command := plugins.Command{ID: "poweroff-" + strings.ToLower(rand.Text()), Argv: argv, Timeout: powerOffTimeout}
	result, output, err := plugins.RunCommand(ctx, m.Runner, command)
	switch {
	case ctx.Err() != nil || errors.Is(err, plugins.ErrCommandLost):
		return nil
	case err != nil:
		return fmt.Errorf("run systemctl poweroff: %w", err)
	case result.TimedOut || result.Exit != 0 && result.Exit <= exitBySignal:
		return fmt.Errorf("systemctl poweroff failed with exit code %d: %.200s", result.Exit, bytes.TrimSpace(output))
	}
	return nil
}
