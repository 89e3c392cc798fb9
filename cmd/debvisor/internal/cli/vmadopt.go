package cli

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func adoptVMCommand(a *app) *cobra.Command {
	var args api.AdoptArgs
	var networks []string
	var ch change
	var w waiting
	cmd := &cobra.Command{
		Use: "adopt NODE/DOMAIN", Short: "Make a guest that others made a VM, where it is",
		Long: `Makes a domain of a node's hypervisor, made with virsh or another program, a
VM. A guest that runs goes on. Its disks become volumes where they are: a pool
on the same file system gets a second name for each file. --plan tells what the
VM will be, and what the guest has otherwise from its next start on.`,
		Example: "  debvisor node domains node1\n  debvisor vm adopt node1/mail --plan\n  debvisor vm adopt node1/Mail_2 --name mail --network eth0=lan",
		Args:    exactly("NODE/DOMAIN"),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, names []string) error {
		node, domain, ok := strings.Cut(names[0], "/")
		if !ok || node == "" || domain == "" {
			return usage(cmd, "name a node and a domain of it: NODE/DOMAIN")
		}
		args.Domain, args.Tenant, args.Networks = domain, a.tenantName(), map[string]string{}
		for _, n := range networks {
			nic, network, ok := strings.Cut(n, "=")
			if !ok {
				return usage(cmd, "--network is NIC=NETWORK, as eth0=lan")
			}
			args.Networks[nic] = network
		}
		var action *api.Action
		planned, err := ch.do(a, func(o ...client.Option) (err error) {
			action, err = c.AdoptDomain(ctx, node, args, o...)
			return err
		})
		if err != nil || planned {
			return err
		}
		return a.afterAdoption(ctx, c, &w, domain, action)
	})
	ch.flags(cmd)
	w.flags(cmd)
	cmd.ValidArgsFunction = a.completeNames(nodes())
	cmd.Flags().StringVar(&args.Name, "name", "", "of the VM (default: the domain's)")
	cmd.Flags().StringArrayVar(&networks, "network", nil, "NIC=NETWORK, as eth0=lan: of the first interface, or of one by its MAC (default: the network that has its bridge)")
	return cmd
}

// afterAdoption waits until the VM is what the domain was.
func (a *app) afterAdoption(ctx context.Context, c *client.Client, w *waiting, domain string, action *api.Action) error {
	if !w.wait {
		return a.result(action, "domain %s: task %s", clean(domain), action.Task.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	if _, err := a.waitTask(ctx, c, action.Task.Name); err != nil {
		return err
	}
	var asked api.AdoptArgs // the route has filled the name in
	if err := json.Unmarshal(action.Task.Args, &asked); err != nil {
		return err
	}
	name := asked.Name
	vm, err := getVM(ctx, c, a.tenantName(), name, client.ReadOptions{})
	if err != nil {
		return err
	}
	state := api.InstanceRunning
	if !vm.On() {
		state = api.InstanceStopped
	}
	row, err := a.waitVM(ctx, c, a.tenantName(), name, state)
	if err != nil {
		return err
	}
	return a.result(row, "domain %s is vm %s now, %s%s", clean(domain), clean(name), row.state(), onNode(row))
}
