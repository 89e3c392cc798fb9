package cli

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/cost"
)

func softwareLicenseCommand(a *app) *cobra.Command {
	type license = api.SoftwareLicense
	wide := func(title string, value func(*license) string) column[license] {
		c := textColumn(title, value)
		c.wide = true
		return c
	}
	n := subNoun[license](api.KindSoftwareLicense, "software-license", "software licenses",
		textColumn("VMS", func(l *license) string { return labelText(l.VMs) }),
		keptColumn("METRIC", func(l *license) string { return l.Metric }),
		keptColumn("OWNED", func(l *license) string { return strconv.Itoa(l.Owned) }),
		keptColumn("ENFORCE", func(l *license) string { return cmp.Or(l.Enforce, api.EnforcePlacement) }),
		keptColumn("EXPIRES", func(l *license) string { return l.Expires }),
		wide("NODES", func(l *license) string { return labelText(l.Nodes) }),
		wide("MIN PER SOCKET", func(l *license) string { return countOrDash(l.MinPerSocket) }),
		wide("MIN PER HOST", func(l *license) string { return countOrDash(l.MinPerHost) }),
		wide("VMS PER UNIT", func(l *license) string { return countOrDash(l.VMsPerUnit) }),
		wide("FACTOR", func(l *license) string { return cmp.Or(l.Factor, "1") }),
		wide("REASSIGN AFTER", func(l *license) string { return api.TimeSpan(l.ReassignAfter) }),
		wide("DESCRIPTION", func(l *license) string { return l.Description }))
	cmd := n.command(a, softwareReportCommand(a), n.deleteCommand(a, ""))
	cmd.Aliases, cmd.Short = []string{"software-licence"}, "Manage the licenses of software in guests"
	cmd.Long = "Manages the licenses that you own for software in guests, e.g. Windows Server."
	return cmd
}

func softwareReportCommand(a *app) *cobra.Command {
	var month string
	cmd := &cobra.Command{Use: "report", Short: "Report the use of software licenses, and which VM ran where", Args: exactly(),
		Long: `Reports three counts for each software license, and which VM ran where.

  NOW        VMs that have a node now, whether they run or not
  PEAK       VMs that ran on the busiest day of the month
  REACHABLE  all nodes that the VMs could run on now`,
		Example: "  debvisor software-license report\n  debvisor software-license report --month 2027-01 -o json"}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, _ []string) error {
		report, err := c.SoftwareReport(ctx, month)
		if err != nil {
			return err
		}
		if a.structured() {
			return a.emit(report)
		}
		runs := table{titles: []string{"LICENSE", "VM", "NODE", "FIRST DAY", "LAST DAY", "HOURS"}}
		for _, l := range report.Licenses {
			for _, r := range l.Runs {
				runs.rows = append(runs.rows, []string{l.Name, r.VM, r.Node, r.FirstDay, r.LastDay, fmt.Sprintf("%.1f", float64(r.Seconds)/3600)})
			}
		}
		type use = cost.SoftwareUse
		err = showRows(a, "software licenses", report.Licenses, textColumn("LICENSE", func(u *use) string { return u.Name }),
			keptColumn("METRIC", func(u *use) string { return u.Metric }),
			keptColumn("OWNED", func(u *use) string { return strconv.Itoa(u.Owned) }),
			keptColumn("NOW", func(u *use) string { return strconv.Itoa(u.Now) }),
			keptColumn("PEAK", func(u *use) string { return strconv.Itoa(u.Peak) }),
			keptColumn("PEAK DAY", func(u *use) string { return u.PeakDay }),
			keptColumn("REACHABLE", func(u *use) string { return strconv.Itoa(u.Reachable) }))
		if len(runs.rows) > 0 {
			a.printf("\n%s", runs.render(a.limit()))
		}
		return err
	})
	cmd.Flags().StringVar(&month, "month", "", "month in UTC, e.g. 2027-01 (default: the current one)")
	return cmd
}

func countOrDash(n int) string {
	if n == 0 {
		return "-"
	}
	return strconv.Itoa(n)
}
