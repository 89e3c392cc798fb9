package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/tunnel"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
)

const localLook = 250 * time.Millisecond // between two looks whether a guest is as it was asked for

// local is what the commands share that speak with the agent of this machine alone.
type local struct {
	*app
	file  string
	flags node.Config
}

func localCommand(a *app) *cobra.Command {
	l := &local{app: a, flags: node.DefaultConfig()}
	vm := &cobra.Command{Use: "vm", Short: "Manage this node's VMs while the cluster has no leader", Example: "  debvisor local vm list"}
	vm.AddCommand(l.listCommand(), l.powerCommand(api.PowerOn), l.powerCommand(api.PowerOff), l.consoleCommand())
	cmd := &cobra.Command{
		Use: "local", Short: "Manage this node without quorum, or set up its host",
		Long: `Connects directly to the agent on this host, as root and without an API key. Use
it when the cluster has lost quorum and other commands report that there is no
leader. Otherwise, use "debvisor vm".

You can manage a VM here if no other node can run it: HA is off, and its disks
are local to this host. If a running VM has a disk on shared storage, you can
stop it and open its console, but not start it until the cluster has a leader.
Starts and stops are recorded, survive restarts, and are reported to the cluster
when it has a leader again. If the cluster changed the VM in the meantime, the
cluster's change wins.

If all admin keys are lost, run "debvisor local key create" on the leader.`,
		Example: "  debvisor local vm list\n  debvisor local vm stop web",
	}
	cmd.AddCommand(vm, l.keyCommand(), l.backupCommand(), l.setUpHACommand(), l.setAddressCommand())
	f := cmd.PersistentFlags()
	f.StringVar(&l.file, "config", "", "configuration file of the agent (default "+configDefault+", if it exists)")
	f.StringVar(&l.flags.DataDir, "data-dir", l.flags.DataDir, "data directory of the node")
	_ = cmd.MarkPersistentFlagFilename("config", "hcl")
	_ = cmd.MarkPersistentFlagDirname("data-dir")
	return cmd
}

func (l *local) listCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List this node's VMs from its local state",
		Example: "  debvisor local vm list", Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			vms, err := l.list(cmd)
			if err != nil {
				return err
			}
			if l.structured() {
				return l.emit(vms)
			}
			t := table{titles: []string{"TENANT", "NAME", "STATE", "POWER", "NOTE"}, keep: []bool{false, false, true, true}, wrap: true}
			for _, vm := range vms {
				note := vm.Note
				if note == "" && !vm.Asked.IsZero() {
					note = "requested locally " + age(l.now(), vm.Asked) + " ago; not yet reported to the cluster"
				}
				t.rows = append(t.rows, []string{vm.Tenant, vm.Name, vm.State, vm.Power, dash(note)})
			}
			l.printf("%s", t.render(l.limit()))
			return nil
		},
	}
}

func (l *local) powerCommand(power string) *cobra.Command {
	verb, short := "start", "Start VMs of this node while the cluster has no leader"
	if power == api.PowerOff {
		verb, short = "stop", "Stop VMs of this node while the cluster has no leader"
	}
	var how api.ShutdownOptions
	var w waiting
	cmd := &cobra.Command{
		Use: verb + " NAME...", Short: short, Example: "  debvisor local vm " + verb + " web", Args: atLeastOne("NAME"), ValidArgsFunction: l.complete,
		RunE: func(cmd *cobra.Command, args []string) error {
			return l.forEach(args, func(name string) error {
				service := node.LocalPower
				if how.Custom() {
					service = node.LocalShutdown
				}
				conn, err := l.dial(cmd, service, node.LocalRequest{Tenant: l.tenantName(), Name: name, Power: power, Force: how.Force, Shutdown: how})
				if err != nil {
					return err
				}
				_ = conn.Close()
				return l.afterPower(cmd, &w, name, power, how)
			})
		},
	}
	w.flags(cmd)
	if power == api.PowerOff {
		cmd.Flags().BoolVar(&how.Force, "force", false, "force stop the VM without a guest shutdown")
		shutdownFlags(cmd, &how)
	}
	return cmd
}

// afterPower waits until the guest is as it was asked for.
func (l *local) afterPower(cmd *cobra.Command, w *waiting, name, power string, how api.ShutdownOptions) error {
	if power == api.PowerOff {
		vm, err := l.find(cmd, name)
		if err != nil {
			return err
		}
		w = w.covering(&api.VM{ShutdownTimeout: vm.ShutdownTimeout}, how)
	}
	over := time.NewTimer(w.timeout)
	defer over.Stop()
	look := time.NewTicker(localLook)
	defer look.Stop()
	for {
		vm, err := l.find(cmd, name)
		if err != nil {
			return err
		}
		runs := vm.State == api.InstanceRunning || vm.State == api.InstancePaused
		switch {
		case !w.wait:
			return l.result(vm, "vm %s: power %s", clean(name), vm.Power)
		case runs && power == api.PowerOff && vm.Power == api.PowerOn:
			return api.Errorf(api.CodeConflict, "did not shut down in time, and keeps running").On(api.KindVM, api.Key(vm.Tenant, vm.Name)).
				Do("check its console, and retry with a longer --grace; --force cuts its power")
		case !runs && power == api.PowerOff && vm.Note != "" && !how.Force:
			return l.result(vm, "vm %s is %s: %s", clean(name), vm.State, clean(vm.Note))
		case runs == (power == api.PowerOn):
			return l.result(vm, "vm %s is %s", clean(name), vm.State)
		}
		select {
		case <-look.C:
			continue
		case <-over.C:
		case <-cmd.Context().Done():
		}
		why := ""
		if vm.Note != "" {
			why = ": " + vm.Note
		}
		return api.Errorf(api.CodeUnavailable, "is %s%s", vm.State, why).On(api.KindVM, api.Key(vm.Tenant, vm.Name)).
			Do("the node keeps retrying; check with: debvisor local vm list")
	}
}

func (l *local) consoleCommand() *cobra.Command {
	var o consoleOptions
	cmd := &cobra.Command{
		Use: "console NAME", Short: "Open the serial console of a VM of this node",
		Long: `Opens the serial console of a VM on this node while the cluster has no leader.
Press Ctrl-] to exit. Without a terminal, it connects standard input and output
to the console until either side closes.`,
		Example: "  debvisor local vm console web\n  debvisor local vm console web --replay --until 'login:' --timeout 2m",
		Args:    exactly("NAME"), ValidArgsFunction: l.complete,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := o.within(cmd.Context())
			defer cancel()
			conn, err := l.dial(cmd, node.LocalConsole, node.LocalRequest{Tenant: l.tenantName(), Name: args[0], Replay: o.replay})
			if err != nil {
				return err
			}
			return l.console(ctx, conn, args[0], o)
		},
	}
	o.flags(cmd)
	return cmd
}

// complete offers the VMs of this node to a shell.
func (l *local) complete(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	vms, err := l.list(cmd)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	var names []cobra.Completion
	for _, vm := range vms {
		if vm.Tenant == l.tenantName() {
			names = append(names, vm.Name)
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

func (l *local) list(cmd *cobra.Command) ([]agent.LocalVM, error) {
	conn, err := l.dial(cmd, node.LocalList, nil)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	vms := []agent.LocalVM{}
	if err := json.NewDecoder(io.LimitReader(conn, node.LogAnswerBytes)).Decode(&vms); err != nil {
		return nil, fmt.Errorf("read the agent's list of VMs: %w", err)
	}
	return vms, nil
}

func (l *local) find(cmd *cobra.Command, name string) (*agent.LocalVM, error) {
	vms, err := l.list(cmd)
	if err != nil {
		return nil, err
	}
	for _, vm := range vms {
		if vm.Tenant == l.tenantName() && vm.Name == name {
			return &vm, nil
		}
	}
	return nil, api.Errorf(api.CodeNotFound, "is no longer on this node").On(api.KindVM, api.Key(l.tenantName(), name))
}

// dial opens a service of the agent of this machine.
func (l *local) dial(cmd *cobra.Command, service string, argument any) (net.Conn, error) {
	config, err := agentConfig(cmd, l.file, &l.flags)
	if err != nil {
		return nil, &usageError{err: err}
	}
	address, folder, err := node.SocketIn(config.DataDir)
	var conn *net.UnixConn
	if err == nil {
		conn, err = net.DialUnix("unix", nil, address)
		_ = folder.Close()
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil, api.Errorf(api.CodeForbidden, "permission denied for the agent on this host").Do("run the command as root")
	case err != nil:
		return nil, api.Errorf(api.CodeUnavailable, "no agent that runs VMs is reachable in %s", config.DataDir).
			Do("check that it is running: debvisor doctor")
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), tunnel.OpenWait)
	defer cancel()
	if err := tunnel.Begin(ctx, conn, service, argument); err != nil {
		_ = conn.Close()
		if _, refused := errors.AsType[*api.Error](err); !refused {
			err = api.Errorf(api.CodeUnavailable, "the agent on this host is not responding: %v", err).Do("retry the command")
		}
		return nil, err
	}
	return conn, nil
}
