package cli

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// standbyFlags add, change or remove the standby of a VM.
type standbyFlags struct {
	rpo, maxLoss, wait time.Duration
	node, pool         string
	none               bool
}

func (f *standbyFlags) flags(a *app, cmd *cobra.Command) {
	s := cmd.Flags()
	s.DurationVar(&f.rpo, "standby-rpo", 0, "keep a copy of the local disks on another node, at most this far behind; from 30s, e.g. 1m")
	s.DurationVar(&f.maxLoss, "standby-max-loss", 0, "a failover that could lose more waits for an operator (default: 5 times the RPO)")
	s.DurationVar(&f.wait, "standby-wait", 0, "time that a failed node gets to return before the VM fails over (default 2m)")
	s.StringVar(&f.node, "standby-node", "", "node of the standby (default: chosen by the cluster)")
	s.StringVar(&f.pool, "standby-pool", "", "local pool of the standby (default: the pool of each disk)")
	if cmd.Name() == "set" {
		s.BoolVar(&f.none, "no-standby", false, "remove the standby and move its volumes to the trash")
	}
	_ = cmd.RegisterFlagCompletionFunc("standby-node", a.completeNames(nodes()))
	_ = cmd.RegisterFlagCompletionFunc("standby-pool", a.completeNames(pools()))
}

// edit sets the fields whose flags were given, and keeps the others.
func (f *standbyFlags) edit(cmd *cobra.Command, vm *api.VM) error {
	next := *cmp.Or(vm.Standby, &api.StandbyPolicy{})
	given := false
	for flag, set := range map[string]func(){
		"standby-rpo":      func() { next.RPO = f.rpo },
		"standby-max-loss": func() { next.MaxLoss = &f.maxLoss },
		"standby-wait":     func() { next.Wait = &f.wait },
		"standby-node":     func() { next.Node = f.node },
		"standby-pool":     func() { next.Pool = f.pool },
	} {
		if cmd.Flags().Changed(flag) {
			given = true
			set()
		}
	}
	switch {
	case f.none && given:
		return &usageError{err: api.Invalid("--no-standby", "cannot be combined with the --standby-* flags")}
	case f.rpo == 0 && cmd.Flags().Changed("standby-rpo"): // it could mean no loss or no standby, and would give the default
		return &usageError{err: api.Invalid("--standby-rpo", "is 0").Allow("at least %s", api.TimeSpan(api.StandbyRPOMin))}
	case f.none:
		vm.Standby = nil
	case next != api.StandbyPolicy{} || vm.Standby != nil:
		vm.Standby = &next
	}
	return nil
}

// vmDetails is the end of "vm show": the devices, and the present state of the standby.
func vmDetails(ctx context.Context, a *app, c *client.Client, row *vmRow, o client.ReadOptions) string {
	text := vmDevices(ctx, a, c, row, o) + vmEncryptionText(ctx, c, row, o)
	if row.Standby == nil || o.At != 0 || o.Stale {
		return text
	}
	status, err := c.Standby(ctx, row.Tenant, row.Name)
	if err != nil {
		return text + "\n" + wrap("the state of its standby is unknown: "+clean(err.Error()), a.limit(), 2, 0) + "\n"
	}
	return text + "\n" + standbyTable(a, []api.StandbyStatus{*status})
}
