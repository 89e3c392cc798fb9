package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/cost"
)

// resizedLabel lets a job select the VMs that lost CPUs on one day.
const resizedLabel = "cost-resized"

// optimizer is one run of cost optimize.
type optimizer struct {
	a *app
	c *client.Client
	change
	apply, yes     bool
	dismiss, until string

	written map[string]uint64 // revisions that this run has stored, since a VM can have two findings
}

func optimizeCommand(a *app) *cobra.Command {
	o := optimizer{a: a, written: map[string]uint64{}}
	cmd := &cobra.Command{Use: "optimize [ID...]", Short: "Find oversized and idle VMs and unused storage, and fix them",
		Long: `Lists findings with their evidence and their monthly saving, in all tenants
unless one is selected. --apply resizes VMs and stops idle ones. It deletes a
volume or a snapshot only if you name its ID, and it never deletes a VM.`,
		Example: `  debvisor cost optimize
  debvisor cost optimize --plan
  debvisor cost optimize oversized/default/web --apply
  debvisor cost optimize --dismiss idle/default/spare --until 2030-01-31`,
		ValidArgsFunction: cobra.NoFileCompletions}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, ids []string) error {
		if o.c = c; o.dismiss != "" || o.until != "" {
			if o.dismiss == "" || o.until == "" || o.apply || len(ids) > 0 {
				return usage(cmd, "use --dismiss ID and --until DATE together, without --apply or other IDs")
			}
			if day, err := time.Parse(time.DateOnly, o.until); err != nil || !day.After(a.now()) {
				return &usageError{err: api.Invalid("--until", "invalid value %q", clean(o.until)).Allow("a future date, e.g. 2030-01-31")}
			}
			ids = []string{o.dismiss}
		}
		all, err := c.Findings(ctx, a.tenant)
		if err != nil {
			return err
		}
		return o.run(ctx, all, ids)
	})
	o.flags(cmd)
	cmd.Flags().BoolVar(&o.apply, "apply", false, "apply the recommended changes")
	cmd.Flags().StringVar(&o.dismiss, "dismiss", "", "hide this finding and the others of its VM or volume")
	cmd.Flags().StringVar(&o.until, "until", "", "day on which dismissed findings return, e.g. 2030-01-31")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func (o *optimizer) run(ctx context.Context, all []cost.Finding, named []string) error {
	all = slices.DeleteFunc(all, func(f cost.Finding) bool { return len(named) > 0 && !slices.Contains(named, f.ID) })
	byID := map[string]*cost.Finding{}
	for i := range all {
		byID[all[i].ID] = &all[i]
	}
	for _, id := range named {
		if byID[id] == nil {
			return api.Errorf(api.CodeNotFound, "there is no finding %q", clean(id)).Do("list them: debvisor cost optimize")
		}
	}
	if o.dismiss != "" {
		return o.dismissFinding(ctx, &all[0])
	}
	if !o.apply && !o.plan {
		return o.list(all)
	}
	var ids, actions []string
	for _, f := range all {
		if why := skipReason(&f, len(named) > 0); why != "" {
			o.a.notef("%s is skipped: %s", clean(f.ID), clean(why))
			continue
		}
		ids, actions = append(ids, f.ID), append(actions, clean(f.ID+": "+f.Action))
	}
	if len(ids) == 0 {
		return o.a.result([]any{}, "nothing to do")
	}
	if !o.yes && !o.plan {
		if ok, err := o.a.confirm(strings.Join(actions, "\n")+"\napply these changes?", true); err != nil || !ok {
			return err
		}
	}
	return o.a.forEach(ids, func(id string) error { return o.applyFinding(ctx, byID[id]) })
}

func (o *optimizer) list(all []cost.Finding) error {
	if o.a.structured() {
		return o.a.emit(items(all))
	}
	if len(all) == 0 {
		o.a.printf("no findings; advice on the size of a VM needs 14 days of history\n")
	}
	for _, f := range all { // not a table, which would cut the evidence short
		o.a.printf("%s\n", clean(f.ID))
		o.a.say(12, "  Action:   "+f.Action)
		if f.CoveragePercent > 0 {
			f.Evidence += fmt.Sprintf(" (%d%% coverage)", f.CoveragePercent)
		}
		o.a.say(12, "  Evidence: "+f.Evidence)
		if amount, ok := new(big.Rat).SetString(f.Saving); ok {
			o.a.printf("  Saving:   %s %s a month\n", amount.FloatString(2), clean(f.Currency))
		}
	}
	return nil
}

// skipReason says what the user has to do instead; empty: the finding can be applied.
func skipReason(f *cost.Finding, named bool) string {
	switch {
	case f.ManagedBy != "":
		var settings []string
		if f.CPUs != 0 {
			settings = append(settings, fmt.Sprintf("cpus = %d", f.CPUs))
		}
		if f.MemoryBytes != 0 {
			settings = append(settings, fmt.Sprintf(`memory = "%dMiB"`, f.MemoryBytes/api.MiB))
		}
		if f.Power != "" {
			settings = append(settings, fmt.Sprintf("power = %q", f.Power))
		}
		if len(settings) == 0 {
			return fmt.Sprintf("in the files of %s, remove %s %q", f.ManagedBy, f.Kind, f.Name)
		}
		return fmt.Sprintf("in the files of %s, set %s in %s %q", f.ManagedBy, strings.Join(settings, " and "), f.Kind, f.Name)
	case f.Type == cost.Stopped:
		return fmt.Sprintf("to delete the VM, run: debvisor vm delete %s --tenant %s", f.Name, f.Tenant)
	case f.Kind != api.KindVM && !named:
		return "name its ID to delete the " + f.Kind
	}
	return ""
}

func (o *optimizer) applyFinding(ctx context.Context, f *cost.Finding) error {
	if f.Kind == api.KindVM {
		return o.applyToVM(ctx, f)
	}
	text := "volume %s deleted permanently"
	if f.Action == cost.MoveToTrash {
		text = "volume %s deleted; to restore it, see: debvisor trash list"
	}
	planned, err := o.do(o.a, func(options ...client.Option) error {
		if f.Kind == api.KindVolume {
			return client.Resource[api.Volume](o.c, f.Kind).Delete(ctx, f.Tenant, f.Name, f.Revision, options...)
		}
		vm, snapshot, _ := strings.Cut(f.Name, ".")
		text = "snapshot %s is being deleted"
		_, err := o.c.DeleteSnapshot(ctx, f.Tenant, vm, snapshot, options...)
		return err
	})
	if err != nil || planned {
		return err
	}
	return o.a.result(f, text, clean(f.Name))
}

func (o *optimizer) applyToVM(ctx context.Context, f *cost.Finding) error {
	vms, now := client.Resource[api.VM](o.c, api.KindVM), o.a.now().UTC()
	vm, _, err := vms.Get(ctx, f.Tenant, f.Name, client.ReadOptions{})
	if err != nil {
		return err
	}
	restart := f.CPUs != 0 && f.CPUs < vm.CPUs
	if restart {
		addLabel(&vm.Meta, resizedLabel, now.Format(time.DateOnly))
	}
	f.Edit(vm)
	vm.Modified = cmp.Or(o.written[api.Key(f.Tenant, f.Name)], f.Revision)
	planned, err := o.do(o.a, func(options ...client.Option) (err error) {
		vm, err = vms.Put(ctx, vm, options...)
		return err
	})
	if err != nil || planned {
		return err
	}
	o.written[api.Key(f.Tenant, f.Name)] = vm.Modified
	text := fmt.Sprintf("vm %s: %s\n  To undo: debvisor revert vm/%[1]s --to %[3]d --tenant %[4]s", f.Name, f.Action, vm.Modified-1, f.Tenant)
	if restart {
		text += fmt.Sprintf("\n  A restart is needed unless the guest can unplug CPUs. To schedule one:\n"+
			"    debvisor job schedule resize --action restart --tenant %s \\\n      --vms %s=%s --at %s",
			f.Tenant, resizedLabel, now.Format(time.DateOnly), now.Truncate(24*time.Hour).Add(27*time.Hour).Format(time.RFC3339))
	} else if f.Power == "" {
		text += fmt.Sprintf("\n  To see whether the guest needs a restart: debvisor vm show %s --tenant %s", f.Name, f.Tenant)
	}
	return o.a.result(f, "%s", text)
}

func (o *optimizer) dismissFinding(ctx context.Context, f *cost.Finding) error {
	if f.Kind == api.KindVolume {
		return dismissObject[api.Volume](ctx, o, f, api.KindVolume, f.Name)
	}
	vm, _, _ := strings.Cut(f.Name, ".") // a snapshot is dismissed with its VM
	return dismissObject[api.VM](ctx, o, f, api.KindVM, vm)
}

func dismissObject[T any, P object[T]](ctx context.Context, o *optimizer, f *cost.Finding, kind, name string) error {
	objects := client.Resource[T, P](o.c, kind)
	v, _, err := objects.Get(ctx, f.Tenant, name, client.ReadOptions{})
	if err != nil {
		return err
	}
	if set := P(v).Head().Labels[api.ManagedLabel]; set != "" {
		return api.Errorf(api.CodeConflict, "is managed by the files of %s", clean(set)).On(kind, api.Key(f.Tenant, name)).
			Do("add this to its labels there: %q = %q", cost.DismissedLabel, o.until)
	}
	addLabel(P(v).Head(), cost.DismissedLabel, o.until)
	planned, err := o.do(o.a, func(options ...client.Option) error {
		_, err := objects.Put(ctx, v, options...)
		return err
	})
	if err != nil || planned {
		return err
	}
	return o.a.result(f, "findings of %s %s are dismissed until %s", kind, clean(name), o.until)
}

func addLabel(m *api.Meta, key, value string) {
	labels := map[string]string{}
	maps.Copy(labels, m.Labels)
	labels[key], m.Labels = value, labels
}
