package api_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestOldAndOfflineNodesBlockAnUpgrade(t *testing.T) {
	t.Parallel()
	s := api.ClusterStatus{ClusterVersion: 1, Members: []api.Member{
		{Name: "new", ClusterVersion: 2, Healthy: true},
		{Name: "old", ClusterVersion: 1, Healthy: true},
		{Name: "gone", ClusterVersion: 2, Reason: "does not answer"},
	}}
	u := s.Upgrade()
	if u.Newest != 2 || len(u.Blockers) != 2 || !strings.HasPrefix(u.Blockers[0], "node old runs") ||
		!strings.HasPrefix(u.Blockers[1], "node gone is offline") {
		t.Errorf("got %+v", u)
	}
	s.ClusterVersion = 2
	if u := s.Upgrade(); len(u.Blockers) > 0 {
		t.Errorf("with nothing to activate: %q", u.Blockers)
	}
}
