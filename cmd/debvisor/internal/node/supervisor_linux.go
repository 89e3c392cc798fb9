package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/ha/guardian"
	"github.com/debvisor/debvisor/ha/supervise"
	"github.com/debvisor/debvisor/ha/watchdog"
	"github.com/debvisor/debvisor/plugins/libvirt"
	"github.com/debvisor/debvisor/plugins/sim"
)

// The commands by which the processes of a simulated host are started.
const (
	simGuestWord    = "sim-guest"
	simWatchdogWord = guardian.WatchdogWord
)

// dirLease has the monitors and cells of real guests under a lease, in run_dir.
const dirLease = "guests"

func supervisorCommand(a *app) *cobra.Command {
	var file string
	var checkStop bool
	flags := defaultNodeConfig()
	cmd := &cobra.Command{
		Use: "supervisor", Short: "End the guests of this machine when its lease ends",
		Long: `Runs beside the agent, as a service of its own: it freezes the guests that run
under the lease of this node when the lease is about to end, kills those that
cannot be frozen, and pets the watchdog of the machine only while no guest can
run on that may run elsewhere. Start it before the agent; restarting the agent
spares the guests. It needs a directory in memory, and root for real-time
priority. The file is read where it is named, or at
` + configDefault + ` if it exists.

The node needs a block watchdog in its configuration, which is unproven on
hardware.`,
		Example: "  debvisor supervisor\n  debvisor supervisor --config /etc/debvisor/agent.hcl",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			config, err := agentConfig(cmd, file, &flags)
			if err == nil && checkStop {
				return checkSupervisorStop(config.RunDir, watchdog.CheckDisarm)
			}
			if err == nil {
				err = config.checkSupervised()
			}
			if err != nil {
				return &usageError{err: err}
			}
			return a.runSupervisor(cmd.Context(), config)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "configuration file of the agent (default "+configDefault+", if it exists)")
	cmd.Flags().StringVar(&flags.DataDir, "data-dir", flags.DataDir, "directory of the node")
	cmd.Flags().BoolVar(&checkStop, "check-stop", false, "Fail if stopping the supervisor would kill guests or reset the host")
	cmd.Flags().Lookup("check-stop").Hidden = true
	_ = cmd.MarkFlagFilename("config", "hcl")
	_ = cmd.MarkFlagDirname("data-dir")
	return cmd
}

// checkSupervisorStop returns an error if stopping the supervisor in dir would kill guests or reset the host. Package
// scripts depend on it. checkDisarm is watchdog.CheckDisarm.
func checkSupervisorStop(dir string, checkDisarm func() error) error {
	guests, ran, err := supervise.Guarded(dir)
	if err != nil || !ran {
		return err
	}
	if len(guests) > 0 {
		return fmt.Errorf("stopping the supervisor would kill the guests and disk operations under this host's lease (%d); "+
			"first run: debvisor node drain NODE", len(guests))
	}
	if err := checkDisarm(); err != nil {
		return fmt.Errorf("stopping the supervisor would reset this host: %w; "+
			"first remove the watchdog block from the configuration, run systemctl disable debvisor-supervisor, and reboot", err)
	}
	return nil
}

// checkSupervised refuses a node that has nothing to supervise.
func (c *nodeConfig) checkSupervised() error {
	if !c.supervised() {
		return api.Invalid("watchdog", "is missing, so that no guest of this node runs under a lease").
			Allow(`a block watchdog {}; for simulated guests: watchdog = "3s" in the block sim`)
	}
	return nil
}

// supervised reports whether guests of this node can run under its lease.
func (c *nodeConfig) supervised() bool {
	simulated := c.Hypervisor == hypervisorSim && c.Sim != nil && c.Sim.Watchdog != ""
	return (simulated || c.Watchdog != nil) && !c.Witness
}

// runSupervisor becomes the supervisor. Where that is not possible the whole program does
// its work, which is as safe and locks more memory.
func (a *app) runSupervisor(ctx context.Context, config nodeConfig) error {
	s, err := config.supervisorSettings()
	if err != nil {
		return err
	}
	// A signal that is caught now would be lost in the exec. systemd would then follow up with SIGKILL, which leaves the
	// watchdog armed.
	signal.Reset(os.Interrupt, syscall.SIGTERM)
	if ctx.Err() == nil {
		err = becomeSupervisor(s, os.Environ())
		fmt.Fprintln(a.errOut, "warning: the whole program is locked in memory:", err)
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	return guardian.Run(ctx, s, a.errOut)
}

// ownProgram starts this program with a word.
func ownProgram(word string) []string { return []string{"/proc/self/exe", word} }

// simGuestCommand is a guarded guest of the simulator. It is for the agent alone.
func simGuestCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: simGuestWord + " CELL BEATS GEN", Hidden: true, Short: "Be a simulated guest under a lease",
		Example: "  debvisor " + simGuestWord + ` /run/debvisor/guests/ID.7 "" 7`,
		Args:    exactly("CELL", "BEATS", "GEN"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return sim.RunGuest(context.WithoutCancel(cmd.Context()), os.Stdout, args[0], args[1], args[2])
		},
	}
	return cmd
}

// supervision is what an agent has of its supervisor.
type supervision struct {
	*supervise.Client
	claim *supervise.Claimed // the supervisor's directory is this node's
}

func (s *supervision) close() error {
	if s == nil {
		return nil
	}
	return s.claim.Close()
}

// superviseReal gives libvirt what its guests need to run under a lease.
func (n *node) superviseReal(config *libvirt.Config) (*supervision, error) {
	if !n.config.supervised() {
		return nil, nil //nolint:nilnil // nothing supervises, which is no error
	}
	claim, err := supervise.Claim(n.config.RunDir, n.server.Self().ID)
	if err != nil {
		return nil, err
	}
	// QEMU runs as another user, and makes its monitor below.
	if err := os.Chmod(n.config.RunDir, 0o711); err != nil { // #nosec G302 -- QEMU, as another user, passes through
		return nil, errors.Join(fmt.Errorf("let QEMU pass through the supervisor's directory: %w", err), claim.Close())
	}
	config.LeaseDir = filepath.Join(n.config.RunDir, dirLease)
	return &supervision{supervise.NewClient(filepath.Join(n.config.RunDir, supervise.SocketName)), claim}, nil
}

// supervise gives the simulated machine what its guests need to run under a lease.
func (n *node) supervise(config *sim.Config) (*supervision, error) {
	if !n.config.supervised() {
		return nil, nil //nolint:nilnil // nothing supervises, which is no error
	}
	claim, err := supervise.Claim(n.config.RunDir, n.server.Self().ID)
	if err != nil {
		return nil, err
	}
	config.HostDir, config.GuestProgram, config.Beats = n.config.RunDir, ownProgram(simGuestWord), n.config.Sim.Beats
	return &supervision{supervise.NewClient(filepath.Join(n.config.RunDir, supervise.SocketName)), claim}, nil
}

// watchdogTimeout is what the configuration says of the simulated watchdog.
func (s *simMachine) watchdogTimeout() (time.Duration, error) {
	if s.Watchdog == "" {
		return 0, nil
	}
	timeout, err := time.ParseDuration(s.Watchdog)
	if err != nil {
		return 0, api.Invalid("sim.watchdog", "is %q", s.Watchdog).Allow(`a duration, as "3s"`)
	}
	return timeout, checkSimulated("sim.watchdog", timeout)
}

// settleRunDir fills in where this node keeps what a reset forgets.
func (c *nodeConfig) settleRunDir() error {
	c.RunDir = cmp.Or(c.RunDir, runDirDefault)
	if !filepath.IsAbs(c.RunDir) {
		return api.Invalid("run_dir", "is %q", c.RunDir).Allow("an absolute directory in memory")
	}
	return nil
}
