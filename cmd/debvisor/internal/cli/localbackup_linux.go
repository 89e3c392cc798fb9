package cli

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
	"github.com/debvisor/debvisor/internal/service/backup"
)

func (l *local) backupCommand() *cobra.Command {
	var in backup.UnlockRequest
	unlock := &cobra.Command{
		Use: "unlock STORE [BACKUP...]", Short: "Lift the locks of backups, as root on the leader",
		Long: `Lifts locks in a directory, NFS or SMB store, e.g. when it is full, or when data
must be erased. Users and keep rules can then delete these backups. New backups
are still locked. The audit log records each backup, and this node.`,
		Example: "  debvisor local backup unlock vault --vm web --plan\n  debvisor local backup unlock vault web-20270104-020000",
		Args:    atLeastOne("STORE"), ValidArgsFunction: cobra.NoFileCompletions,
	}
	unlock.RunE = func(cmd *cobra.Command, args []string) error {
		in.Store = args[0]
		in.Backups = args[1:]
		in.Tenant = l.tenantName()
		if in.All == (in.VM != "" || len(in.Backups) > 0) {
			return usage(cmd, "name the backups, or give either --vm or --all")
		}
		if in.All && cmd.Flags().Changed("tenant") {
			return usage(cmd, "--all selects the backups of all tenants; omit --tenant")
		}
		conn, err := l.dial(cmd, node.LocalUnlock, in)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }() // it is only read
		var count int
		if err := json.NewDecoder(io.LimitReader(conn, node.LogAnswerBytes)).Decode(&count); err != nil {
			return fmt.Errorf("read the result: %w", err)
		}
		result := map[string]int{"backups": count}
		if in.Plan {
			return l.result(result, "backups that would be unlocked: %d; keep rules would then delete the expired ones", count)
		}
		return l.result(result, "backups unlocked: %d; keep rules now delete the expired ones", count)
	}
	unlock.Flags().BoolVar(&in.All, "all", false, "unlock the backups of all tenants, and the files of retired recovery keys")
	unlock.Flags().BoolVar(&in.Plan, "plan", false, "count the backups, and change nothing")
	unlock.Flags().StringVar(&in.VM, "vm", "", "unlock all backups of this VM")
	cmd := &cobra.Command{Use: "backup", Short: "Lift the locks of backups", Example: "  debvisor local backup unlock vault --vm web"}
	cmd.AddCommand(unlock)
	return cmd
}
