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
		Use: "create NAME", Short: "Make an admin key as root of the node that leads",
		Long: `Makes an API key that may do everything, without showing one: for the time when
no admin key is left. It is good for a day, is shown once, and the journal tells
on which node it was made. Only the node that leads makes one; any other says
which that is.`,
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
				l.notef("it is shown once and good for %v; with it, make one that stays:\n"+
					"  debvisor key create NAME --role admin --no-owner --forever", node.LocalKeyLife)
			}
			return l.result(made, "%s", made.Key)
		},
	}
	cmd := &cobra.Command{Use: "key", Short: "Admin keys, for when none is left", Example: "  debvisor local key create rescue"}
	cmd.AddCommand(create)
	return cmd
}
