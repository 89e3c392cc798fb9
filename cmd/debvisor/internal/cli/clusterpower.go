package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const (
	shutdownPoll       = 500 * time.Millisecond
	shutdownAskTimeout = 10 * time.Second
)

// clusterShutdown holds the flags of "cluster shutdown".
type clusterShutdown struct {
	a      *app
	args   api.ClusterShutdownArgs
	ch     change
	yes    bool
	noWait bool
}

func shutDownClusterCommand(a *app) *cobra.Command {
	s := &clusterShutdown{a: a}
	cmd := &cobra.Command{
		Use: "shutdown", Short: "Shut down all VMs and hosts, e.g. before a power cut",
		Long: `Shuts down all guests, the lowest priority first, without failovers. Guests that
take too long are force stopped. Then the hosts with host_commands = true in
agent.hcl power off. The VMs start again in order when the hosts boot.

The command returns once the guests have stopped. Ctrl-C only stops waiting; to
cancel the shutdown, run "debvisor cluster resume". Repeating the command can
shorten the time, but never extends it.`,
		Example: "  debvisor cluster shutdown --plan\n  debvisor cluster shutdown --within 5m --yes",
		Args:    exactly(),
		RunE:    a.with(s.run),
	}
	s.ch.flags(cmd)
	f := cmd.Flags()
	f.BoolVar(&s.args.KeepHosts, "keep-hosts", false, "stop the guests, and power off no host")
	f.BoolVar(&s.noWait, "no-wait", false, "do not wait for the guests to stop")
	f.DurationVar(&s.args.Within, "within", api.ClusterShutdownDefault, "time until the hosts must be off, from 10s to 12h")
	f.BoolVarP(&s.yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func (s *clusterShutdown) run(ctx context.Context, c *client.Client, _ []string) error {
	if s.args.Within == 0 { // the API would take it for the default
		return api.Invalid("within_ns", "is 0s").Allow("at least %s", api.ClusterShutdownMin)
	}
	var status *api.ShutdownStatus
	send := func(o ...client.Option) (err error) {
		status, err = c.ShutDownCluster(ctx, s.args, o...)
		return err
	}
	if !s.ch.plan && !s.yes {
		if err := confirmPlanned(s.a, "shut down the cluster?", send); err != nil {
			return err
		}
		s.ch.previewed = true
	}
	planned, err := s.ch.do(s.a, send)
	if err != nil || planned {
		return err
	}
	if s.noWait {
		return s.a.result(status, "the cluster is shutting down")
	}
	status, err = s.follow(ctx, c, status)
	if err != nil {
		return err
	}
	if err := s.a.result(status, "%s", shutdownSummary(status)); err != nil || guestsLeft(status) == 0 {
		return err
	}
	return &exitError{status: statusUnavailable}
}

// confirmPlanned shows the notes of a plan, and fails unless a person agrees.
func confirmPlanned(a *app, question string, send func(...client.Option) error) error {
	var plan api.Plan
	if err := send(client.AsPlan(&plan)); err != nil {
		return err
	}
	a.reportPlan(&plan)
	confirmed, err := a.confirm(question, false)
	if err != nil || confirmed {
		return err
	}
	return errNotConfirmed()
}

// follow outlasts a leader change. It waits until the deadline, because a UPS client powers its host off when the command ends.
func (s *clusterShutdown) follow(ctx context.Context, c *client.Client, status *api.ShutdownStatus) (*api.ShutdownStatus, error) {
	progress := s.a.progress()
	defer progress.end()
	deadline := time.After(s.args.Within)
	for status.Shutdown != nil && status.Shutdown.Phase == api.ShutdownGuests {
		if len(status.Steps) > 0 {
			progress.step("shutting down priority %d; VMs left: %d", status.Steps[0].Priority, guestsLeft(status))
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-deadline:
			return nil, errShutdownUnfinished(status)
		case <-time.After(shutdownPoll):
		}
		within, cancel := context.WithTimeout(ctx, shutdownAskTimeout)
		next, err := c.ShutdownStatus(within)
		cancel()
		if err == nil {
			status = next
		}
	}
	if status.Shutdown == nil {
		return nil, api.Errorf(api.CodeConflict, "the shutdown was canceled, and the VMs are starting again")
	}
	return status, nil
}

func errShutdownUnfinished(status *api.ShutdownStatus) error {
	left := fmt.Sprintf("the time is up, but the shutdown continues; guests that are not confirmed to be off: %d", guestsLeft(status))
	return api.Errorf(api.CodeUnavailable, "%s", strings.Join(append([]string{left}, status.Warnings...), "; "))
}

func guestsLeft(status *api.ShutdownStatus) (count int) {
	for _, step := range status.Steps {
		count += len(step.VMs)
	}
	return count
}

func shutdownSummary(status *api.ShutdownStatus) string {
	lines := []string{"the guests of all reachable nodes have stopped"}
	if left := guestsLeft(status); left > 0 {
		lines[0] = fmt.Sprintf("the time is up; guests that are not confirmed to be off: %d", left)
	}
	for _, host := range status.Hosts {
		if host.PowersOff {
			lines = append(lines, clean("node "+host.Node+" is powering off"))
		} else {
			lines = append(lines, clean("node "+host.Node+" is not powered off: "+host.Reason))
		}
	}
	lines = append(lines, "the VMs start again when the hosts boot, or after: debvisor cluster resume")
	return strings.Join(lines, "\n")
}

func resumeClusterCommand(a *app) *cobra.Command {
	var ch change
	cmd := &cobra.Command{
		Use: "resume", Short: "Cancel a cluster shutdown, and start its VMs again",
		Long: `Ends a cluster shutdown. Guests that still run keep running, and the others
start in order of priority. A host that has begun to power off continues. You do
not need this command after the hosts have booted.`,
		Example: "  debvisor cluster resume",
		Args:    exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			var status *api.ShutdownStatus
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				status, err = c.ResumeCluster(ctx, o...)
				return err
			})
			if err != nil || planned {
				return err
			}
			return a.result(status, "the cluster is running; to follow its VMs, run: debvisor vm list")
		}),
	}
	ch.flags(cmd)
	return cmd
}
