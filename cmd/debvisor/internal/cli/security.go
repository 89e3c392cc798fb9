package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/scan"
)

const (
	formatSARIF = "sarif"
	failOnNone  = "none"
)

func securityCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "security", Short: "Check the cluster's security configuration", Example: "  debvisor security scan"}
	cmd.AddCommand(securityScanCommand(a))
	return cmd
}

func securityScanCommand(a *app) *cobra.Command {
	var failOn string
	thresholds, outputs := append(scan.Severities(), failOnNone), append(formats(), formatSARIF)
	cmd := &cobra.Command{
		Use: "scan", Short: "Scan this cluster for weak settings (OWASP Top 10)", Args: exactly(),
		Long: `Checks authentication, TLS, headers, CORS, rate limits, roles, API keys,
firewalls and the hosts' SSH settings. It reads only the configured cluster and
changes nothing. Run it as a cluster-wide auditor or admin. -o sarif writes
SARIF 2.1.0.

It exits with 1 if a check at or above --fail-on failed, and otherwise with 6 if
such a check could not be judged.`,
		Example: "  debvisor security scan\n  debvisor security scan --fail-on medium -o sarif --out scan.sarif",
		// This replaces the root command's check of --output.
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case !slices.Contains(thresholds, failOn):
				return usage(cmd, "--fail-on %q is unknown (allowed: %s)", failOn, strings.Join(thresholds, ", "))
			case !slices.Contains(outputs, a.format):
				return usage(cmd, "output %q is unknown (allowed: %s)", a.format, strings.Join(outputs, ", "))
			}
			return nil
		},
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, _ []string) error {
		report, err := scan.Run(ctx, c, a.now())
		if err != nil {
			return err
		}
		err = a.printOrSave(cmd, func() error { return a.showScan(report) })
		if err != nil || failOn == failOnNone {
			return err
		}
		if n := report.Count(scan.Failed, failOn); n > 0 {
			return fmt.Errorf("%d of the checks at or above severity %s failed", n, failOn)
		}
		if n := report.Count(scan.Unknown, failOn); n > 0 {
			return &exitError{statusUnavailable, fmt.Errorf("%d of the checks at or above severity %s could not be judged", n, failOn)}
		}
		return nil
	})
	cmd.Flags().String("out", "", outHelp)
	cmd.Flags().StringVar(&failOn, "fail-on", scan.High, "lowest severity that fails the scan: low, medium, high or none")
	_ = cmd.RegisterFlagCompletionFunc("fail-on", cobra.FixedCompletions(thresholds, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func (a *app) showScan(report *scan.Report) error {
	if a.format == formatSARIF {
		return a.emit(report.SARIF(version))
	}
	t := table{titles: []string{"OWASP", "CHECK", "SEVERITY", "STATUS", "REQUIREMENT"}, keep: []bool{true, true, true, true}, wrap: true}
	for _, c := range report.Checks {
		category, _, _ := strings.Cut(c.Category, ":")
		t.rows = append(t.rows, []string{category, c.ID, c.Severity, c.Status, c.Title})
	}
	if err := a.printTable(report, t); err != nil || a.structured() {
		return err
	}
	for _, c := range report.Checks {
		if c.Status != scan.Passed {
			a.printf("\n%s (%s, %s)\n", c.ID, c.Severity, c.Category)
		}
		for _, f := range c.Findings {
			a.say(4, "  "+f.Subject+": "+f.Evidence)
			a.say(6, "    "+f.Remedy)
		}
		for _, reason := range c.Unknown {
			a.say(4, "  not judged: "+reason)
		}
	}
	a.printf("\n%d passed, %d failed, %d unknown; no checks for %s\n", report.Count(scan.Passed, scan.Low),
		report.Count(scan.Failed, scan.Low), report.Count(scan.Unknown, scan.Low), strings.Join(report.NotCovered, ", "))
	return nil
}
