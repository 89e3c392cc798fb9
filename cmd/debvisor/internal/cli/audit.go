package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const auditEvery = 2 * time.Second // of audit list --watch

func auditCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "audit", Short: "Search, export and verify the audit log",
		Example: "  debvisor audit verify\n  debvisor audit list --after 1200"}
	cmd.AddCommand(verifyCommand(a), auditListCommand(a), auditShowCommand(a), auditExportCommand(a), auditRepairCommand(a))
	return cmd
}

func verifyCommand(a *app) *cobra.Command {
	var ca string
	cmd := &cobra.Command{
		Use: "verify [FILE]...", Short: "Verify the hash chain of the audit log or of exported files",
		Long:    verifyLong(),
		Example: "  debvisor audit verify --addr node2:7443\n  debvisor audit verify audit.jsonl more.jsonl --ca ca.pem",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return a.verifyFiles(cmd.Context(), args, ca)
			}
			return a.with(a.verifyNode)(cmd, nil)
		},
	}
	cmd.Flags().StringVar(&ca, "ca", "", "CA certificate to verify exported files with")
	_ = cmd.MarkFlagFilename("ca", "pem")
	return cmd
}

// verifyNode has a node verify its journal.
func (a *app) verifyNode(ctx context.Context, c *client.Client, _ []string) error {
	p := a.progress()
	last := time.Time{}
	report, err := c.VerifyAudit(ctx, func(r api.AuditReport) {
		if now := a.now(); a.terminal && now.Sub(last) >= progressEvery {
			last = now
			p.step("%d records verified", r.Records)
		}
	})
	p.end()
	if err != nil {
		return err
	}
	if report.LostThrough > 0 {
		a.notef("%sthe records up to index %d were lost to damage, or exported because of it", api.PlanWarning, report.LostThrough)
	}
	return a.result(report, "the audit log is intact: %d records, index %d to %d\nhead %s", report.Records, report.First, report.Last,
		report.Head)
}
