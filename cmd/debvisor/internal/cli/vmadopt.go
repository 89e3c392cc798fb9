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
		Use: "adopt NODE/DOMAIN", Short: "Adopt an existing libvirt domain in place",
		Long: `Adopts an unmanaged libvirt domain, e.g. one created with virsh, as a VM. A
running domain keeps running. Its disks become volumes without being copied:
each file is hard-linked into a pool on the same file system. --plan shows the
resulting VM, and the settings that will change at its next start.`,
		Example: "  debvisor node domains node1\n  debvisor vm adopt node1/mail --plan\n  debvisor vm adopt node1/Mail_2 --name mail --network eth0=lan",
		Args:    exactly("NODE/DOMAIN"),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, names []string) error {
		node, domain, ok := strings.Cut(names[0], "/")
		if !ok || node == "" || domain == "" {
			return usage(cmd, "specify the domain as NODE/DOMAIN")
		}
		args.Domain, args.Tenant, args.Networks = domain, a.tenantName(), map[string]string{}
		if err := checkKeys(cmd, networks); err != nil {
			return err
		}
		for _, n := range networks {
			nic, network, ok := strings.Cut(n, "=")
			if !ok {
				return usage(cmd, "--network must be NIC=NETWORK, e.g. eth0=lan")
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
	cmd.Flags().StringVar(&args.Name, "name", "", "name of the VM (default: the domain's name)")
	cmd.Flags().StringArrayVar(&networks, "network", nil, "connect an interface to a network, as NIC=NETWORK; NIC is a MAC "+
		"address, or eth0 for the first interface (default: the network with the same bridge)")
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
	return a.result(row, "domain %s was adopted as vm %s, %s%s", clean(domain), clean(name), row.state(), onNode(row))
}
