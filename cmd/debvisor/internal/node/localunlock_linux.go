package node

import (
	"context"
	"encoding/json"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/internal/service/backup"
)

// unlockBackups lifts locks in the name of this node, and returns the number of backups.
func unlockBackups(ctx context.Context, server *cluster.Server, argument json.RawMessage) (int, error) {
	var in backup.UnlockRequest
	if err := json.Unmarshal(argument, &in); err != nil {
		return 0, api.Invalid("argument", "cannot be parsed: %v", err)
	}
	if err := onlyOnLeader(server, "lift a lock"); err != nil {
		return 0, err
	}
	keys, entries, err := in.Entries(server.State().Read())
	if err != nil {
		return 0, err
	}
	for i := range entries {
		entries[i].By = "node:" + server.Self().Name
	}
	if in.Plan {
		entries[0].Time = server.Time()
		entries[0].RequestID = "plan"
		_, _, err := server.State().Plan(entries[:1])
		return len(keys), err
	}
	for _, entry := range entries {
		if _, err := (replica{server}).Propose(ctx, entry); err != nil {
			return 0, err
		}
	}
	return len(keys), nil
}
