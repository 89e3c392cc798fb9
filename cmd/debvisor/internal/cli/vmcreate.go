package cli

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/catalog"
	"github.com/debvisor/debvisor/api/client"
)

// vmFlags is a VM as flags describe it. What they cannot say, a file can.
type vmFlags struct {
	vm        api.VM
	memory    string
	image     string
	disk      string
	pool      string
	addresses []string
	networks  []string
	firewalls []string
	seed      seedFlags
	standby   standbyFlags
	off       bool
	wait      waiting

	cdroms          []string
	secureBoot      bool
	catalog         catalog.Entry // of --image; zero for any other image
	offline         bool          // --network none
	downloadTimeout time.Duration // 0: --timeout
}

func createVMCommand(a *app) *cobra.Command {
	f := &vmFlags{}
	return createCommand(a, &creation[api.VM, *api.VM]{
		kind: api.KindVM,
		example: `  debvisor vm create web --image debian-13 --ssh-key ~/.ssh/id_ed25519.pub
  debvisor vm create db --cpus 2 --memory 4GiB --image rocky-10 --disk 50GiB \
    --network lan --user ada --ssh-key ada.pub
  debvisor vm create desktop --os windows --cdrom win11 --cdrom virtio-win
  debvisor vm create idle --cpus 1 --memory 256MiB --off`,
		flags: func(cmd *cobra.Command) { f.flags(a, cmd) },
		build: func(ctx context.Context, cmd *cobra.Command, c *client.Client) (*api.VM, error) {
			if err := f.standby.edit(cmd, &f.vm); err != nil {
				return nil, err
			}
			if err := f.fillDefaults(ctx, cmd, c, a.tenantName()); err != nil {
				return nil, err
			}
			f.seed.windows = strings.EqualFold(f.vm.OS, api.OSWindows)
			vm, err := f.build(a)
			if err != nil {
				return nil, err
			}
			f.seed.announceSecrets(a, cmd)
			if err := f.connect(ctx, c, a.tenantName(), vm); err != nil {
				return nil, err
			}
			return vm, f.fixAddresses(cmd, vm)
		},
		before: func(ctx context.Context, c *client.Client, vm *api.VM) error { return f.prepare(ctx, a, c, vm) },
		undo:   func(ctx context.Context, c *client.Client, vm *api.VM) { f.seed.discardSecrets(ctx, a, c, vm.Tenant) },
		then: func(ctx context.Context, c *client.Client, made *api.VM) (any, error) {
			f.advise(a, made)
			if f.off || !f.wait.wait {
				return made, nil
			}
			ctx, cancel := context.WithTimeout(ctx, f.wait.timeout)
			defer cancel()
			row, err := a.waitVM(ctx, c, made.Tenant, made.Name, api.InstanceRunning)
			if err != nil {
				return nil, err
			}
			if !a.structured() {
				a.printf("vm %s is running%s\n", made.Name, onNode(row)+simulatedNote(row))
			}
			if row, err = a.waitProtected(ctx, c, row); err == nil && !a.structured() {
				a.warnOfFate(ctx, c, row)
			}
			return row, err
		},
	})
}

// warnOfFate says why a VM that is to survive its host would not.
func (a *app) warnOfFate(ctx context.Context, c *client.Client, row *vmRow) {
	if row.HA == "" || row.HA == api.HANone {
		return
	}
	if row.Standby != nil {
		a.notef("this VM cannot fail over until its standby is ready; see: debvisor standby list")
		return
	}
	risk := api.Risk{Kind: api.KindVM, Key: api.Key(row.Tenant, row.Name), Condition: api.EventHANotReady}
	if _, warned := a.risks.conditions.Load(risk); warned {
		return
	}
	rows := []vmRow{*row}
	if err := fatesOf(ctx, c, row.Tenant, rows); err != nil || rows[0].Fate == nil {
		return
	}
	if !rows[0].Fate.Survives {
		a.notef("this VM would not restart after a host failure: %s", clean(rows[0].Fate.Reason))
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
	s.IntVar(&f.vm.CPUs, "cpus", 1, "number of vCPUs; Windows gets 2")
	s.StringVar(&f.memory, "memory", "512MiB", "memory size, e.g. 2GiB; catalog images, installers and Windows get more")
	s.StringVar(&f.vm.Description, "description", "", "description of the VM")
	s.StringVar(&f.image, "image", "", "image to create the first disk from; see: debvisor image catalog")
	s.StringArrayVar(&f.cdroms, "cdrom", nil, "ISO image to insert; the first one boots while the disk is empty; may be repeated")
	s.StringVar(&f.vm.OS, "os", "", "guest operating system: linux (default) or windows")
	s.BoolVar(&f.secureBoot, "secure-boot", false, "enable UEFI Secure Boot (default for Windows)")
	s.BoolVar(&f.vm.TPM, "tpm", false, "add a virtual TPM 2.0 (default for Windows)")
	deviceFlag(a, cmd, &f.vm.Devices, "")
	s.StringVar(&f.disk, "disk", "",
		"size of the first disk (default: the image's size, or more for a catalog image; 32GiB with --cdrom, 64GiB for Windows)")
	s.StringVar(&f.pool, "pool", "", "storage pool of the first disk (default: the tenant's, the pool labeled default=true, or local)")
	s.StringSliceVar(&f.addresses, "address", nil, "fixed address of the first interface, one for each IP version (default: a free one)")
	s.StringSliceVar(&f.networks, "network", nil, "network to connect to, or none; may be repeated (default: the default network)")
	s.StringSliceVar(&f.firewalls, "firewall", nil, "firewall to apply to the VM's interfaces; may be repeated")
	s.StringVar(&f.vm.Firmware, "firmware", "", "firmware: bios (default) or uefi")
	s.Var((*haMode)(&f.vm.HA), "ha", "high availability (HA) mode: none or off (default), lease or on (watchdog fencing) "+
		"or storage (storage fencing); fencing is untested on real hardware")
	s.StringVar(&f.vm.Placement.Node, "node", "", "pin the VM to this node")
	s.BoolVar(&f.off, "off", false, "create the VM without starting it")
	tuningFlags(cmd, &f.vm)
	f.seed.flags(cmd)
	f.standby.flags(a, cmd)
	f.wait.flags(cmd)
	_ = cmd.RegisterFlagCompletionFunc("image", a.completeNames(diskImages{}))
	_ = cmd.RegisterFlagCompletionFunc("cdrom", a.completeNames(images()))
	_ = cmd.RegisterFlagCompletionFunc("os", cobra.FixedCompletions([]string{api.OSLinux, api.OSWindows}, cobra.ShellCompDirectiveNoFileComp))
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
		return nil, poolWithoutDisk(f.pool)
	}
	f.addCDROMs(&vm)
	if f.off {
		vm.Power = api.PowerOff
	}
	if vm.CloudInit, err = f.seed.build(a); err != nil {
		return nil, err
	}
	return &vm, nil
}
