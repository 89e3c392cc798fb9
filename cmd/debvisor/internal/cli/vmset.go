package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/input"
)

// vmEdit is a command that changes a part of one VM and leaves the rest.
type vmEdit struct {
	use, short, example string
	long                string                 // empty: short says it all
	args                []string               // names of its arguments; the first is the VM's
	second              completer              // of the second argument; nil: nothing is offered
	devices             func(*api.VM) []string // replaces second with the names of the VM's devices
	flags               func(cmd *cobra.Command)
	edit                func(ctx context.Context, cmd *cobra.Command, c *client.Client, vm *api.VM, args []string) error
}

func (e *vmEdit) completion(a *app) cobra.CompletionFunc {
	switch {
	case e.devices != nil:
		return a.completeDevice(e.devices)
	case e.second != nil:
		return a.completeArgs(vms(), e.second)
	}
	return a.completeArgs(vms())
}

// command reads the VM, edits it, and puts it back if nobody else has changed
// it meanwhile.
func (e *vmEdit) command(a *app) *cobra.Command {
	var ch change
	var w waiting
	cmd := &cobra.Command{
		Use: e.use, Short: e.short, Long: e.long, Example: e.example,
		Args: exactly(e.args...), ValidArgsFunction: e.completion(a),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.client()
			if err != nil {
				return err
			}
			ctx, all := cmd.Context(), client.Resource[api.VM](c, api.KindVM)
			vm, _, err := all.Get(ctx, a.tenantName(), args[0], client.ReadOptions{})
			if err != nil {
				return err
			}
			former := vm.HypervisorType()
			if err := e.edit(ctx, cmd, c, vm, args); err != nil {
				return err
			}
			if flags := cmd.Flags().NFlag(); cmd.Name() == "set" && (flags == 0 || flags == 1 && a.yes) {
				return a.result(vm, "vm %s is unchanged: no setting was given; see --help", clean(vm.Name))
			}
			input.Normalize(vm)
			if err := validateEdited(api.KindVM, vm); err != nil {
				return api.AsError(err).OnMissing(api.KindVM, api.Key(vm.Tenant, vm.Name))
			}
			planned, err := ch.edit(a, func(o ...client.Option) error {
				changed, err := all.Put(ctx, vm, o...)
				vm = cmp.Or(changed, vm)
				return err
			})
			if err != nil || planned {
				return err
			}
			if w.wait && cmd.Flags().Changed("hypervisor") {
				if err := a.awaitHypervisor(ctx, c, &w, vm, former); err != nil {
					return err
				}
			}
			return a.afterEdit(ctx, c, &w, vm, cmd.Flags().Changed("ha"))
		},
	}
	ch.flags(cmd)
	w.flags(cmd)
	if e.flags != nil {
		e.flags(cmd)
	}
	return cmd
}

// afterEdit waits until a running guest has what it can get of the edit, and
// says what waits. setsHA says that the edit names an HA mode, which the guest must get.
func (a *app) afterEdit(ctx context.Context, c *client.Client, w *waiting, vm *api.VM, setsHA bool) error {
	if !w.wait {
		return a.result(vm, "vm %s updated", clean(vm.Name))
	}
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	row, err := a.waitEdit(ctx, c, vm)
	if err == nil && setsHA {
		row, err = a.waitTurnedOn(ctx, c, row)
	}
	if err != nil {
		return err
	}
	if a.structured() {
		return a.emit(row)
	}
	if row.unmanaged {
		a.printf("vm %s updated; the change waits for the agent of node %s\n", clean(row.Name), clean(row.node()))
		return nil
	}
	if row.state() != api.InstanceRunning {
		a.printf("vm %s updated; it is %s\n", clean(row.Name), row.state())
		return nil
	}
	a.printf("vm %s updated%s\n", clean(row.Name), map[bool]string{true: " while running"}[len(row.Instance.Pending) == 0])
	for _, p := range row.pending() {
		a.printf("  pending: %s\n", clean(p))
	}
	return nil
}

// waitEdit blocks until the guest of a VM, if it runs, has the revision.
func (a *app) waitEdit(ctx context.Context, c *client.Client, vm *api.VM) (*vmRow, error) {
	p := a.waitProgress()
	defer p.end()
	var o client.ReadOptions
	for {
		row, index, err := a.pollVM(ctx, c, vm.Tenant, vm.Name, o)
		if err != nil {
			return nil, err
		}
		i := row.Instance
		if i == nil || i.State != api.InstanceRunning || i.SpecRevision >= vm.Modified || row.unmanaged {
			p.succeeded()
			return row, nil
		}
		if ctx.Err() != nil {
			why := "its node has not responded yet"
			if len(i.Pending) > 0 && row.State != api.StateUnknown { // a silent node's reasons are about earlier changes
				why = i.Pending[0]
			}
			return nil, api.Errorf(api.CodeUnavailable, "the change was saved, but not yet applied to the running VM: %s", why).
				On(api.KindVM, api.Key(vm.Tenant, vm.Name)).Do("check with: debvisor vm show %s", vm.Name)
		}
		p.step("vm %s: applying the change to the running VM", vm.Name)
		o.Index, o.Wait = index, waitRound
	}
}

func setVMCommand(a *app) *cobra.Command {
	var set api.VM
	var memory, memoryMax, topology string
	var schedule scheduleFlags
	var ha haFlags
	var standby standbyFlags
	var removeSeed bool
	e := vmEdit{
		use: "set NAME", short: "Change a VM's CPUs, memory, HA and other settings",
		example: "  debvisor vm set web --cpus 4 --memory 2GiB\n  debvisor vm set web --cpus-max 8 --memory-max 8GiB --plan\n" +
			"  debvisor vm set web --snapshot-every 6h --snapshot-keep-last 4\n" +
			"  debvisor vm set db --ha lease --priority 10 --group shop --restart-attempts 3",
		args: []string{"NAME"},
		flags: func(cmd *cobra.Command) {
			s := cmd.Flags()
			s.IntVar(&set.CPUs, "cpus", 0, "number of vCPUs")
			s.IntVar(&set.CPUsMax, "cpus-max", 0, "maximum number of vCPUs for hotplug; 0 disables CPU hotplug")
			s.StringVar(&set.CPUModel, "cpu-model", "",
				"CPU model: host, x86-64-v2, or a model that the nodes list; empty lets the cluster choose")
			s.StringVar(&topology, "cpu-topology", "", "CPU topology as SOCKETS:CORES:THREADS, whose product must equal cpus-max; empty clears it")
			s.StringVar(&memory, "memory", "", "memory size, e.g. 2GiB")
			s.StringVar(&memoryMax, "memory-max", "", "maximum memory that the running VM can grow to, e.g. 8GiB; 0 disables growth")
			s.StringVar(&set.MemoryGrowth, "memory-growth", "", "method of adding memory up to memory-max: balloon (default) or hotplug")
			s.StringVar(&set.Machine, "machine", "", "machine type: q35 (default) or i440fx")
			s.StringVar(&set.Firmware, "firmware", "", "firmware: bios (default) or uefi")
			s.BoolVar(&set.TPM, "tpm", false, "add a virtual TPM 2.0")
			s.StringVar(&set.SecureBoot, "secure-boot", "", "UEFI Secure Boot: on or off")
			deviceFlag(a, cmd, &set.Devices, ". Replaces the list of a stopped VM; '' removes all")
			s.StringVar(&set.OS, "os", "", "guest operating system: linux (default) or windows; existing devices and firmware stay")
			s.StringVar(&set.Video, "video", "", "display adapter: virtio (default), vga or none")
			s.StringVar(&set.Freeze, "freeze", "", "freeze the guest's file systems for backups, replication and snapshots: on (default) or off")
			s.StringVar(&set.RNG, "rng", "", "virtual random number generator: on (default) or off")
			s.StringVar(&set.Description, "description", "", "description of the VM")
			s.IntVar(&set.Priority, "priority", 0, "priority from -1000 to 1000; higher goes first when capacity is short")
			s.StringVar(&set.Placement.Node, "node", "", "node that future placements and migrations must choose; '' removes the pin")
			s.BoolVar(&removeSeed, "remove-cloud-init", false, "remove the cloud-init settings and their CD-ROM, which may hold passwords")
			tuningFlags(cmd, &set)
			schedule.flags(cmd)
			ha.flags(cmd)
			standby.flags(a, cmd)
			completeVMSettings(cmd)
		},
	}
	e.edit = func(_ context.Context, cmd *cobra.Command, _ *client.Client, vm *api.VM, _ []string) error {
		given := func(flag string) bool { return cmd.Flags().Changed(flag) }
		var errs [6]error
		errs[3] = schedule.edit(cmd, vm)
		ha.edit(cmd, vm)
		if removeSeed {
			vm.CloudInit = nil
		}
		if given("memory") {
			vm.MemoryBytes, errs[0] = sizeFlag("memory", memory)
		}
		if given("memory-max") {
			vm.MemoryMax, errs[1] = sizeFlag("memory-max", memoryMax)
		}
		if given("cpu-topology") {
			vm.CPUTopology, errs[2] = parseTopology(topology)
		}
		errs[4] = copySettings(given, &set, vm)
		errs[5] = standby.edit(cmd, vm)
		return errors.Join(errs[:]...)
	}
	return e.command(a)
}

func completeVMSettings(cmd *cobra.Command) {
	fixed := func(values ...string) cobra.CompletionFunc {
		return cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)
	}
	_ = cmd.RegisterFlagCompletionFunc("memory-growth", fixed(api.GrowthBalloon, api.GrowthHotplug))
	_ = cmd.RegisterFlagCompletionFunc("machine", fixed(api.MachineQ35, api.MachineI440FX))
	_ = cmd.RegisterFlagCompletionFunc("firmware", fixed("bios", "uefi"))
	_ = cmd.RegisterFlagCompletionFunc("freeze", fixed(api.On, api.Off))
	_ = cmd.RegisterFlagCompletionFunc("rng", fixed(api.On, api.Off))
}

// copySettings copies the fields whose flags were given.
func copySettings(given func(flag string) bool, set, vm *api.VM) error {
	if vm.OS == api.OSWindows || given("os") && !strings.EqualFold(set.OS, api.OSLinux) {
		stateDefaults(vm)
	}
	for _, f := range []struct {
		flag string
		set  func()
	}{
		{"cpus", func() { vm.CPUs = set.CPUs }}, {"cpus-max", func() { vm.CPUsMax = set.CPUsMax }},
		{"memory-growth", func() { vm.MemoryGrowth = set.MemoryGrowth }},
		{"cpu-model", func() { vm.CPUModel = set.CPUModel }}, {"machine", func() { vm.Machine = set.Machine }},
		{"freeze", func() { vm.Freeze = set.Freeze }},
		{"firmware", func() { vm.Firmware = set.Firmware }}, {"tpm", func() { vm.TPM = set.TPM }}, {"rng", func() { vm.RNG = set.RNG }},
		{"description", func() { vm.Description = set.Description }}, {"priority", func() { vm.Priority = set.Priority }},
		{"secure-boot", func() { vm.SecureBoot = set.SecureBoot }}, {"os", func() { vm.OS = set.OS }},
		{"device", func() { vm.Devices = append([]string(nil), set.Devices...) }},
		{"video", func() { vm.Video = set.Video }},
		{"shutdown-timeout", func() { vm.ShutdownTimeout = set.ShutdownTimeout }},
		{"hardware-version", func() { vm.HardwareVersion = set.HardwareVersion }},
		{"huge-pages", func() { vm.HugePages = set.HugePages }},
		{"dedicated-cpus", func() { vm.DedicatedCPUs = set.DedicatedCPUs }},
		{"cpu-weight", func() { vm.CPUWeight = set.CPUWeight }},
		{"cpu-limit", func() { vm.CPULimitPercent = set.CPULimitPercent }},
		{"nested-virtualization", func() { vm.NestedVirtualization = set.NestedVirtualization }},
		{"machine-version", func() { vm.MachineVersion = set.MachineVersion }},
		{"generation-id", func() { vm.GenerationID = set.GenerationID }},
		{"scsi-controller", func() { vm.SCSIController = set.SCSIController }},
		{"hypervisor", func() { changeHypervisor(vm, set.Hypervisor) }},
		{"node", func() { vm.Placement.Node = set.Placement.Node }},
		{"xen-mode", func() { vm.XenMode = set.XenMode }},
		{"smbios-uuid", func() { vm.SMBIOS.UUID = set.SMBIOS.UUID }},
	} {
		if given(f.flag) {
			f.set()
		}
	}
	if given("firmware") && !given("secure-boot") && !strings.EqualFold(vm.Firmware, "uefi") && vm.SecureBoot == api.On {
		vm.SecureBoot = api.Off
	}
	if given("tpm") && !vm.TPM && vm.OS == api.OSWindows && vm.SecureBoot == api.On {
		return api.Invalid("tpm", "is required for Windows with Secure Boot").Do("add --secure-boot off")
	}
	return nil
}

// stateDefaults writes out the settings whose defaults depend on the operating system, so that the guest still boots.
func stateDefaults(vm *api.VM) {
	vm.Firmware, vm.SecureBoot = cmp.Or(vm.Firmware, "bios"), cmp.Or(vm.SecureBoot, api.Off)
	_, vm.Video = vm.Screen()
	for i := range vm.Disks {
		vm.Disks[i].Bus = cmp.Or(vm.Disks[i].Bus, "virtio")
	}
	for i := range vm.NICs {
		vm.NICs[i].Model = cmp.Or(vm.NICs[i].Model, api.NICVirtio)
	}
}

func parseTopology(text string) (t api.CPUTopology, err error) {
	if text == "" {
		return t, nil
	}
	parts := strings.Split(text, ":")
	var n [3]int
	for i, p := range parts {
		if i < len(n) {
			n[i] = smallNumber(p)
		}
	}
	if len(parts) != len(n) || slices.Contains(n[:], 0) {
		return t, &usageError{err: api.Invalid("--cpu-topology", "invalid value %q", text).Allow("SOCKETS:CORES:THREADS, e.g. 1:4:2")}
	}
	return api.CPUTopology{Sockets: n[0], Cores: n[1], Threads: n[2]}, nil
}

// smallNumber is a positive number of at most four digits, or 0.
func smallNumber(s string) int {
	n := 0
	if s == "" || len(s) > 4 {
		return 0
	}
	for _, r := range s {
		if r < '0' || r > '9' {
			return 0
		}
		n = n*10 + int(r-'0')
	}
	return n
}
