package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// localKeyLife is how long a key lives that root made on the leader: long enough to make
// one that stays.
const localKeyLife = 24 * time.Hour

func (l *local) keyCommand() *cobra.Command {
	create := &cobra.Command{
		Use: "create NAME", Short: "Make an admin key as root of the node that leads",
		Long: `Makes an API key that may do everything, without showing one: for the time when
no admin key is left. It is good for a day, is shown once, and the journal tells
on which node it was made. Only the node that leads makes one; any other says
which that is.`,
		Example: "  debvisor local key create rescue", Args: exactly("NAME"), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			conn, err := l.dial(cmd, localKey, args[0])
			if err != nil {
				return err
			}
			defer conn.Close()
			var made api.ShownSecret
			if err := json.NewDecoder(io.LimitReader(conn, logAnswerBytes)).Decode(&made); err != nil {
				return fmt.Errorf("read the key: %w", err)
			}
			if !l.structured() {
				l.notef("it is shown once and good for %v; with it, make one that stays:\n  debvisor key create NAME --role admin --no-owner --forever", localKeyLife)
			}
			return l.result(made, "%s", made.Key)
		},
	}
	cmd := &cobra.Command{Use: "key", Short: "Admin keys, for when none is left", Example: "  debvisor local key create rescue"}
	cmd.AddCommand(create)
	return cmd
}

// makeAdminKey makes an admin key in the name of this node. Only a leader can: nobody
// takes from another node what no user stands behind.
func makeAdminKey(ctx context.Context, server *cluster.Server, name string) (*api.ShownSecret, error) {
	if !server.IsLeader() {
		leader, ok := server.Leader()
		if !ok {
			return nil, api.Errorf(api.CodeNoLeader, "nobody leads the cluster").Do("bring its voters back first")
		}
		return nil, api.Errorf(api.CodeConflict, "node %s leads, and only the leader makes such a key", leader.Name).Do("run the command there, as root")
	}
	secret, hash := httpd.NewSecret()
	entry := fsm.CreateKey.Entry(fsm.KeyCreate{Name: name, Hash: hash, Role: api.RoleAdmin, Expires: server.Time().Add(localKeyLife).UTC().Truncate(time.Second)})
	entry.By = "node:" + server.Self().Name
	if _, err := (replica{server}).Propose(ctx, entry); err != nil {
		return nil, err
	}
	return &api.ShownSecret{Name: name, Key: httpd.FormatKey(name, secret)}, nil
}
