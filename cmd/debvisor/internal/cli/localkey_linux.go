package cli

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
)

func (l *local) keyCommand() *cobra.Command {
	create := &cobra.Command{
		Use: "create NAME", Short: "Create an emergency admin API key, as root on the leader",
		Long: `Creates an admin API key without authentication, for when all admin keys are
lost. Run it as root on the leader; any other node reports which node is the
leader. The key is valid for one day and is shown once. The audit log records
the node on which it was created.`,
		Example: "  debvisor local key create rescue", Args: exactly("NAME"), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			conn, err := l.dial(cmd, node.LocalKey, args[0])
			if err != nil {
				return err
			}
			defer conn.Close()
			var made api.ShownSecret
			if err := json.NewDecoder(io.LimitReader(conn, node.LogAnswerBytes)).Decode(&made); err != nil {
				return fmt.Errorf("read the key: %w", err)
			}
			if !l.structured() {
				l.notef("this key is shown once and is valid for %v; use it to create a permanent one:\n  debvisor key create NAME --role "+
					"admin --no-owner --forever", node.LocalKeyLife)
			}
			return l.result(made, "%s", made.Key)
		},
	}
	cmd := &cobra.Command{Use: "key", Short: "Recover access when all admin keys are lost", Example: "  debvisor local key create rescue"}
	cmd.AddCommand(create)
	return cmd
}
