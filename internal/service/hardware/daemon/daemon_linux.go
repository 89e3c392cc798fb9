// Package daemon checks the hardware of a node in the background, so that a dying disk delays no request.
package daemon

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/hung"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/daemon"
	"github.com/debvisor/debvisor/internal/service/hardware/probe"
	"github.com/debvisor/debvisor/plugins"
)

const (
	checkInterval  = 15 * time.Second
	checkTimeout   = 5 * time.Minute
	programTimeout = 20 * time.Second
)

// Daemon is the service on one node.
type Daemon struct {
	scratchDir string // the node's backup_scratch_dir

	node      daemon.Node
	simulated bool
	last      atomic.Pointer[check]
	checks    hung.Guard[*check]
	programs  hung.Guard[[]byte]
	paths     hung.Guard[string]

	encryptions hung.Guard[encryption]
}

type check struct {
	at         time.Time
	components []api.HardwareComponent
}

// New returns a Daemon. A simulated node has no hardware.
func New(node daemon.Node, simulated bool, scratchDir string) *Daemon {
	return &Daemon{node: node, simulated: simulated, scratchDir: scratchDir}
}

// Service returns the parts that the node runs.
func (d *Daemon) Service() daemon.Service {
	if d.simulated {
		return daemon.Service{}
	}
	return daemon.Service{Loops: []daemon.Loop{d.run, d.startMirrors}, ConfigureAgent: d.configureAgent}
}

// Report returns the last check without blocking; nil: there is none yet.
func (d *Daemon) Report() *service.HardwareReport {
	if d.simulated {
		return &service.HardwareReport{}
	}
	last := d.last.Load()
	if last == nil {
		return nil
	}
	return &service.HardwareReport{Age: time.Since(last.at), Components: last.components}
}

func (d *Daemon) run(ctx context.Context) error {
	host := &probe.Host{Root: os.DirFS("/"), Run: d.runProgram, StateDir: filepath.Join(d.node.DataDir, "redundancy")}
	for {
		result, err := d.checks.Do(ctx, "the hardware", checkTimeout, func() (_ *check, err error) {
			defer panics.CatchError(ctx, &err)
			return &check{time.Now(), host.Check(ctx, d.uses(ctx))}, nil
		})
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			d.last.Store(result)
		} else {
			d.node.Logger.Warn("cannot check the hardware", "error", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(checkInterval):
		}
	}
}

func (d *Daemon) runProgram(ctx context.Context, program string, args ...string) ([]byte, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		return nil, err
	}
	return d.programs.Do(ctx, program+" "+strings.Join(args, " "), programTimeout, func() ([]byte, error) {
		return plugins.RunProgram(ctx, programTimeout, nil, path, args...)
	})
}
