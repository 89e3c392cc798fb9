package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func auditRepairCommand(a *app) *cobra.Command {
	var in api.AuditRepairArgs
	var plan bool
	cmd := &cobra.Command{Use: "repair NODE", Short: "Repair a node's audit log, and acknowledge its damage",
		Long: `Acknowledges the damage that health and audit verify report. If the node's file
still has damaged records, the node fetches the log again from other nodes. The
damaged file is kept.

With --accept-loss, the log begins after the last record that no node can
supply. The intact records before it are exported on the node.`,
		Example: "  debvisor audit repair node1", Args: exactly("NODE"), ValidArgsFunction: a.completeArgs(nodes())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		if plan {
			return planAuditRepair(ctx, a, c, args[0], in)
		}
		result, err := c.RepairAuditLog(ctx, args[0], in)
		switch {
		case err != nil:
			return err
		case result.Recovering:
			return a.result(result, "node %s is recovering its audit records; see: debvisor health", args[0])
		case result.Damage == "":
			return a.result(result, "the audit log of node %s has no known damage", args[0])
		}
		return a.result(result, "acknowledged on node %s: %s", args[0], clean(result.Damage))
	})
	cmd.Flags().BoolVar(&in.AcceptLoss, "accept-loss", false, "give up the records that no other node supplies")
	cmd.Flags().BoolVar(&plan, "plan", false, "dry run: show the damage without repairing it")
	return cmd
}

func planAuditRepair(ctx context.Context, a *app, c *client.Client, node string, in api.AuditRepairArgs) error {
	conditions, err := c.Conditions(ctx, client.ConditionQuery{Kind: api.KindNode, Name: node, All: true})
	if err != nil {
		return err
	}
	for _, damage := range conditions {
		if damage.Code != api.EventAuditLogDamaged {
			continue
		}
		text := clean(damage.Reason)
		if damage.State == api.ConditionFailing && in.AcceptLoss {
			text += "; the repair would give up the records that no other node supplies"
		}
		return a.result(damage, "%s; nothing was changed", text)
	}
	return api.Errorf(api.CodeUnavailable, "has not reported on its audit log").On(api.KindNode, node).Do("see: debvisor health")
}
