package httpd_test

import (
	"context"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

func TestTheLastKnownStateIsReadOnlyOnRequest(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/networks/lan", networkBody)
	s.do(ciKey(api.RoleViewer))
	asked := []string{api.HeaderLastKnown, "true"}
	if s.want(200, "GET", "/v1/networks", "", asked...).header.Get(api.HeaderLastKnown) != "" {
		t.Error("an answer with a leader is marked as old")
	}
	s.contact = time.Minute
	s.missed = func() error { return api.Errorf(api.CodeNoLeader, "the cluster has no leader") }
	for _, path := range []string{"/v1/networks", "/v1/networks/lan", "/v1/backup_status", "/v1/why/network/lan"} {
		s.want(503, "GET", path, "")
		if _, err := time.Parse(time.RFC3339, s.want(200, "GET", path, "", asked...).header.Get(api.HeaderLastKnown)); err != nil {
			t.Errorf("%s has no time of its state: %v", path, err)
		}
	}
	for _, path := range []string{"/v1/audit", "/v1/events", "/v1/history/network/lan", "/v1/networks?min_index=1"} {
		s.want(503, "GET", path, "", asked...)
	}
	s.want(403, "GET", "/v1/join_tokens", "", append(bearer(), asked...)...)
	var ways api.SignInWays
	s.want(200, "GET", "/v1/oidc", "").into(t, &ways)
	if !ways.NoQuorum || ways.NoState {
		t.Errorf("got %+v", ways)
	}
}

func TestNoVMFailsOverWithoutAQuorum(t *testing.T) {
	t.Parallel()
	members := []api.Member{{Name: "node1", Voter: true}, {Name: "node2", Voter: true}, {Name: "node3", Voter: true}}
	s := newServer(t, func(c *httpd.Config) {
		c.Members = func(context.Context) *api.ClusterStatus { return &api.ClusterStatus{Leader: "node3", Members: members} }
		c.Fates = func(*fsm.View, httpd.FateQuery) ([]api.Fate, error) {
			return []api.Fate{{VM: "default/web", From: "node1", To: "node3", Survives: true}}, nil
		}
	})
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	survives := func(query string) bool {
		var out struct{ Items []api.Fate }
		s.want(200, "GET", "/v1/fates"+query, "").into(t, &out)
		return out.Items[0].Survives
	}
	if !survives("") || !survives("?lost=node1") || survives("?lost=node1,node2") {
		t.Error("with three voters, a VM survives the loss of exactly one")
	}
	members[1].Silent = true
	if survives("") {
		t.Error("it survives the loss of a second voter")
	}
}
