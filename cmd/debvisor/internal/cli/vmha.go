package cli

import (
	"cmp"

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
	s.Var((*haMode)(&f.ha), "ha", "high availability (HA) mode: none or off (default), lease or on (watchdog fencing) "+
		"or storage (storage fencing); takes effect at the next start or migration")
	s.StringVar(&f.group, "group", "", "HA group; after a host failure, its VMs restart one at a time, highest priority first")
	s.IntVar(&f.restart.Attempts, "restart-attempts", 0,
		"maximum consecutive restarts after the guest stops unexpectedly; 0 for unlimited, -1 for none")
	s.DurationVar(&f.restart.Within, "restart-within", 0, "reset the restart counter after this much uptime (default 10m)")
	s.DurationVar(&f.restart.Delay, "restart-delay", 0, "minimum delay before each restart, e.g. 30s")
	s.StringVar(&f.restart.Then, "restart-then", "", "action after the last restart attempt: stop (default), or move to try another node")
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

// haMode is the value of --ha, which also takes on and off.
type haMode string

func (m *haMode) String() string { return string(*m) }

func (*haMode) Type() string { return "string" }

func (m *haMode) Set(text string) error {
	aliases := map[string]string{api.SwitchOn: api.HALease, api.SwitchOff: api.HANone}
	*m = haMode(cmp.Or(aliases[text], text))
	return nil
}
