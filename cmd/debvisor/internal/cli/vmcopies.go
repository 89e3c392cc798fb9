package cli

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/service"
)

func vmCopiesCommand(a *app) *cobra.Command {
	var unowned, all bool
	cmd := &cobra.Command{Use: "copies [NAME]", Short: "List every copy of a VM's data",
		Long: `Lists a VM's disks, and then its standby, snapshots, backups, recovery points
and set-aside volumes, newest first. The VM lacks writes of these copies:

  discarded    a rollback or restore has undone them on purpose
  left behind  a failure has cost them; the copy is kept until you decide
  diverged     there is no record of why, or whether, the VM lacks them

This command changes nothing. To create a copy of a VM, use "debvisor vm clone",
which is also called "debvisor vm copy".`,
		Example: "  debvisor vm copies db\n  debvisor vm copies --unowned",
		Args:    between(0, 1, "NAME"), ValidArgsFunction: a.completeArgs(vms())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		if unowned == (len(args) > 0) || all && !unowned {
			return usage(cmd, "give the name of a VM, or --unowned with or without --all-tenants")
		}
		if unowned {
			list, err := c.UnownedData(ctx, tenantOf(client.ListOptions{Tenant: a.tenantName(), All: all}))
			if err != nil {
				return err
			}
			return showCopies(a, list, unownedTable(a, list.Items), "all data belongs to a VM")
		}
		list, err := c.VMCopies(ctx, a.tenantName(), args[0])
		if err != nil {
			return err
		}
		if err := showCopies(a, list, copiesTable(a, list.Items), "the VM has no disks"); err != nil {
			return err
		}
		if len(list.LostDisks) > 0 {
			a.notef("next: debvisor vm recover %s --plan%s", clean(args[0]), service.TenantFlag(a.tenantName()))
		}
		return nil
	})
	cmd.Flags().BoolVarP(&all, "all-tenants", "A", false, "with --unowned, list the data of every tenant")
	cmd.Flags().BoolVar(&unowned, "unowned", false, "list the volumes and backups that belong to no VM")
	return cmd
}

func showCopies(a *app, list *api.DataCopies, t table, empty string) error {
	if a.structured() {
		return a.emit(list)
	}
	if len(list.Items) == 0 {
		a.printf("%s\n", empty)
		return nil
	}
	a.printf("%s", t.render(a.limit()))
	var notes []string
	explained := map[string]bool{"": true}
	for _, c := range list.Items {
		if !explained[c.Reason] {
			explained[c.Reason] = true
			notes = append(notes, c.ID+": "+c.Reason)
		}
	}
	if list.Truncated {
		notes = append(notes, "older copies are omitted")
	}
	notes = append(notes, list.Notes...)
	if len(notes) > 0 {
		a.printf("\n")
	}
	for _, note := range notes {
		a.say(2, note)
	}
	return nil
}

func copiesTable(a *app, copies []api.DataCopy) table {
	t := table{titles: []string{"COPY", "AGE", "DISKS", "NODE", "ZONE", "STATE", "VERIFIED"},
		keep: []bool{true, true, false, false, false, true, true}}
	if a.format == formatWide {
		t.titles = append(t.titles, "TIME", "LOCATION", "ORIGIN", "DESCENT")
		t.keep = append(t.keep, true, false, false, true)
	}
	for _, c := range copies {
		instant := ""
		if !c.Time.IsZero() {
			instant = slotText(c.Time)
		}
		row := []string{c.ID, copyAge(a, &c), strings.Join(c.Disks, ","), cmp.Or(c.Node, c.Location), c.Zone, copyState(&c),
			age(a.now(), c.VerifiedAt), instant, c.Location, c.Origin, descentText(&c)}
		t.rows = append(t.rows, copyCells(row[:len(t.titles)]))
	}
	return t
}

func unownedTable(a *app, copies []api.DataCopy) table {
	t := table{titles: []string{"DATA", "AGE", "SIZE", "ORIGIN"}, keep: []bool{true, true, true, false}, wrap: true}
	for _, c := range copies {
		origin := c.Origin + ", on " + cmp.Or(c.Node, c.Location)
		if c.VM != "" {
			origin = "vm " + c.VM + ": " + origin
		}
		if c.Tenant != a.tenantName() && c.Tenant != "" {
			origin += ", in tenant " + c.Tenant
		}
		switch {
		case c.Kind == api.CopyUnknown && c.State == api.CopyUnreachable:
			origin += " (not adopted)"
		case c.State != api.CopyReachable:
			origin += " (" + c.State + ")"
		}
		t.rows = append(t.rows, copyCells([]string{c.ID, copyAge(a, &c), api.FormatSize(c.SizeBytes), origin}))
	}
	return t
}

func copyCells(texts []string) (cells []string) {
	for _, text := range texts {
		cells = append(cells, dash(clean(text)))
	}
	return cells
}

func copyAge(a *app, c *api.DataCopy) string {
	if c.Current {
		return "current"
	}
	if c.Time.Unix() <= 0 { // e.g. a snapshot that was found on its disk
		return "-"
	}
	return age(a.now(), c.Time)
}

func descentText(c *api.DataCopy) string { return strings.ReplaceAll(c.Descent, "_", " ") }

func copyState(c *api.DataCopy) string {
	if api.Abandoned(c.Descent) && c.State == api.CopyReachable {
		return descentText(c)
	}
	if c.Diverged && c.State == api.CopyReachable {
		return "diverged"
	}
	return c.State
}
