package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// vmFlags is a VM as flags describe it. What they cannot say, a file can.
type vmFlags struct {
	vm        api.VM
	memory    string
	image     string
	disk      string
	pool      string
	networks  []string
	firewalls []string
	seed      seedFlags
	off       bool
	wait      waiting
}

func createVMCommand(a *app) *cobra.Command {
	f := &vmFlags{}
	return createCommand(a, &creation[api.VM, *api.VM]{
		kind:    api.KindVM,
		example: "  debvisor vm create web --cpus 2 --memory 1GiB --image debian --network lan \\\n    --user ada --ssh-key ~/.ssh/id_ed25519.pub\n  debvisor vm create idle --cpus 1 --memory 256MiB --off",
		flags:   func(cmd *cobra.Command) { f.flags(a, cmd) },
		build:   func(context.Context, *cobra.Command, *client.Client) (*api.VM, error) { return f.build(a) },
		then: func(ctx context.Context, c *client.Client, made *api.VM) (any, error) {
			if f.off || !f.wait.wait {
				return made, nil
			}
			ctx, cancel := context.WithTimeout(ctx, f.wait.timeout)
			defer cancel()
			row, err := a.waitVM(ctx, c, made.Tenant, made.Name, api.InstanceRunning)
			if err == nil && !a.structured() {
				a.printf("vm %s is running%s\n", made.Name, onNode(row)+simulatedNote(row))
				a.warnOfFate(ctx, c, row)
			}
			return row, err
		},
	})
}

// warnOfFate says why a VM that is to survive its host would not, or not whole.
func (a *app) warnOfFate(ctx context.Context, c *client.Client, row *vmRow) {
	if row.HA == "" || row.HA == api.HANone {
		return
	}
	rows := []vmRow{*row}
	if err := fatesOf(ctx, c, row.Tenant, rows); err != nil || rows[0].Fate == nil {
		return
	}
	if !rows[0].Fate.Survives {
		a.notef("this VM would not restart after a host failure: %s", clean(rows[0].Fate.Reason))
	} else if kept := api.Reword(row.HostState()); kept != "" {
		a.notef("after a host failure, this VM would restart on another node without %s", kept)
	}
}

func simulatedNote(r *vmRow) string {
	if r.Instance != nil && r.Instance.Simulated {
		return " (" + simulatedRow + ")"
	}
	return ""
}

func (f *vmFlags) flags(a *app, cmd *cobra.Command) {
	s := cmd.Flags()
	s.IntVar(&f.vm.CPUs, "cpus", 1, "number of vCPUs")
	s.StringVar(&f.memory, "memory", "512MiB", "memory size, e.g. 512MiB or 2GiB")
	s.StringVar(&f.vm.Description, "description", "", "description of the VM")
	s.StringVar(&f.image, "image", "", "image to create the first disk from")
	s.StringVar(&f.disk, "disk", "", "size of the first disk, e.g. 10GiB (default: the image's size)")
	s.StringVar(&f.pool, "pool", "", "storage pool of the first disk (default local)")
	s.StringSliceVar(&f.networks, "network", nil, "network to connect to; may be repeated")
	s.StringSliceVar(&f.firewalls, "firewall", nil, "firewall to apply to the VM's interfaces; may be repeated")
	s.StringVar(&f.vm.Firmware, "firmware", "", "firmware: bios (default) or uefi")
	s.StringVar(&f.vm.HA, "ha", "", "high availability (HA) mode: none (default), lease (watchdog fencing) or storage (storage "+
		"fencing); fencing is untested on real hardware")
	s.StringVar(&f.vm.Placement.Node, "node", "", "pin the VM to this node")
	s.BoolVar(&f.off, "off", false, "create the VM without starting it")
	f.seed.flags(cmd)
	f.wait.flags(cmd)
	_ = cmd.RegisterFlagCompletionFunc("image", a.completeNames(images()))
	_ = cmd.RegisterFlagCompletionFunc("pool", a.completeNames(pools()))
	_ = cmd.RegisterFlagCompletionFunc("network", a.completeNames(networks()))
	_ = cmd.RegisterFlagCompletionFunc("firewall", a.completeNames(firewalls()))
	_ = cmd.RegisterFlagCompletionFunc("node", a.completeNames(nodes()))
	_ = cmd.RegisterFlagCompletionFunc("firmware", cobra.FixedCompletions([]string{"bios", "uefi"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("ha", cobra.FixedCompletions([]string{api.HANone, api.HALease, api.HAStorage}, cobra.ShellCompDirectiveNoFileComp))
}

func (f *vmFlags) build(a *app) (*api.VM, error) {
	vm := f.vm
	var err error
	if vm.MemoryBytes, err = sizeFlag("memory", f.memory); err != nil {
		return nil, err
	}
	bytes, err := sizeFlag("disk", f.disk)
	if err != nil {
		return nil, err
	}
	if f.image != "" || bytes > 0 {
		vm.Disks = []api.Disk{{Name: "root", Image: f.image, Pool: f.pool, SizeBytes: bytes}}
	} else if f.pool != "" {
		return nil, &usageError{err: fmt.Errorf("--pool %s requires --image or --disk", f.pool)}
	}
	for _, n := range f.networks {
		vm.NICs = append(vm.NICs, api.NIC{Network: strings.TrimSpace(n), Firewalls: f.firewalls})
	}
	if f.off {
		vm.Power = api.PowerOff
	}
	if vm.CloudInit, err = f.seed.build(a); err != nil {
		return nil, err
	}
	return &vm, nil
}
