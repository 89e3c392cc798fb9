package cli

import (
	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

// haFlags change what happens to a VM when its host is lost or its guest ends.
type haFlags struct {
	ha, group string
	restart   api.Restart
}

func (f *haFlags) flags(cmd *cobra.Command) {
	s := cmd.Flags()
	s.StringVar(&f.ha, "ha", "", "when its host is lost: none (default), lease or storage (both unproven on hardware); counts from its next start on")
	s.StringVar(&f.group, "group", "", "VMs of a group come back one after the other, the most important first")
	s.IntVar(&f.restart.Attempts, "restart-attempts", 0, "how often in a row a guest that ended is started again; 0: without end, -1: never")
	s.DurationVar(&f.restart.Within, "restart-within", 0, "a guest that ran for so long begins a new row (default 10m)")
	s.DurationVar(&f.restart.Delay, "restart-delay", 0, "at least, before each of these starts")
	s.StringVar(&f.restart.Then, "restart-then", "", "after the last one: stop (default), or move: another node tries")
	fixed := func(values ...string) cobra.CompletionFunc {
		return cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)
	}
	_ = cmd.RegisterFlagCompletionFunc("ha", fixed(api.HANone, api.HALease, api.HAStorage))
	_ = cmd.RegisterFlagCompletionFunc("restart-then", fixed(api.ThenStop, api.ThenMove))
}

// edit puts into the VM what was given, and leaves the rest of its policy.
func (f *haFlags) edit(cmd *cobra.Command, vm *api.VM) {
	var next api.Restart
	if vm.Restart != nil {
		next = *vm.Restart
	}
	for _, c := range []struct {
		flag string
		set  func()
	}{
		{"ha", func() { vm.HA = f.ha }}, {"group", func() { vm.Group = f.group }},
		{"restart-attempts", func() { next.Attempts = f.restart.Attempts }}, {"restart-within", func() { next.Within = f.restart.Within }},
		{"restart-delay", func() { next.Delay = f.restart.Delay }}, {"restart-then", func() { next.Then = f.restart.Then }},
	} {
		if cmd.Flags().Changed(c.flag) {
			c.set()
		}
	}
	if vm.Restart = &next; next == (api.Restart{}) {
		vm.Restart = nil
	}
}
