package node

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// LocalKeyLife is how long a key lives that root made on the leader: long enough to make
// one that stays.
const LocalKeyLife = 24 * time.Hour

// makeAdminKey makes an admin key in the name of this node. Only a leader can: nobody
// takes from another node what no user stands behind.
func makeAdminKey(ctx context.Context, server *cluster.Server, name string) (*api.ShownSecret, error) {
	if err := onlyOnLeader(server, "create an admin key"); err != nil {
		return nil, err
	}
	secret, hash := httpd.NewSecret()
	entry := fsm.CreateKey.Entry(fsm.KeyCreate{Name: name, Hash: hash, Role: api.RoleAdmin,
		Expires: server.Time().Add(LocalKeyLife).UTC().Truncate(time.Second)})
	entry.By = "node:" + server.Self().Name
	if _, err := (replica{server}).Propose(ctx, entry); err != nil {
		return nil, err
	}
	return &api.ShownSecret{Name: name, Key: httpd.FormatKey(name, secret)}, nil
}

func onlyOnLeader(server *cluster.Server, action string) error {
	if server.IsLeader() {
		return nil
	}
	leader, ok := server.Leader()
	if !ok {
		return api.Errorf(api.CodeNoLeader, "the cluster has no leader").Do("restore quorum first")
	}
	return api.Errorf(api.CodeConflict, "only the leader can %s, and the leader is node %s", action, leader.Name).
		Do("run the command as root on that node")
}
