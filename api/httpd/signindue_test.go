package httpd_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

const oneDay = 24 * time.Hour

// federate signs ada in through the provider corp, as an admin.
func (s *server) federate() {
	s.tb.Helper()
	view := s.f.Read()
	name := fmt.Sprint("session-", view.Index())
	s.do(fsm.FederateSession.Entry(fsm.SessionFederate{Name: name, Hash: httpd.HashSecret(name), Expires: s.clock().Add(time.Hour),
		Provider: "corp", Revision: fsm.OIDCProviders.Get(view, "corp").Modified, User: "ada", Subject: "1", Groups: []string{"ops"}}))
}

func (s *server) withKeyOfOIDCUser() asker {
	s.want(201, "PUT", "/v1/oidc_providers/corp", strings.Replace(corpBody, "operator", "admin", 1))
	s.federate()
	return s.as("laptop", `"role":"admin","owner":"ada","forever":true`)
}

func TestTheKeysOfAnOIDCUserDependOnSignIns(t *testing.T) {
	t.Parallel()
	s := newFakeAt(t, time.Now().UTC()).serve()
	laptop := s.withKeyOfOIDCUser()
	var child api.ShownSecret
	laptop(201, "POST", "/v1/api_keys", `{"name":"child","role":"admin"}`).into(t, &child)
	s.want(201, "POST", "/v1/users", `{"name":"bot","service":true,"roles":["viewer"]}`)
	bot := s.as("of-bot", `"role":"viewer","owner":"bot"`)
	laptop(201, "PUT", "/v1/jobs/nightly", `{"guest":{"vms":{"a":"b"},"command":["true"]}}`)
	runs := func() error { return s.api.AuthorizeJob(s.f.Read(), fsm.Jobs.Get(s.f.Read(), "default/nightly")) }
	warned := func() bool {
		s.want(201, "PUT", fmt.Sprint("/v1/tenants/t", s.f.Index()), `{}`) // notifications follow the time of the last change
		events, _ := laptop.told(t)
		return slices.Contains(events, api.NoticeSignInDue+" laptop")
	}

	s.wait(22 * oneDay)
	if warned() {
		t.Error("warned too early")
	}
	s.wait(7 * oneDay)
	if !warned() || runs() != nil {
		t.Errorf("on the last day: no warning, or %v", runs())
	}
	s.wait(oneDay)
	if p := laptop(401, "GET", "/v1/vms", "").problem(t); !strings.Contains(p.Next, "login --oidc corp") {
		t.Errorf("the refusal is %+v", p)
	}
	s.want(401, "GET", "/v1/vms", "", "Authorization", "Bearer "+child.Key)
	bot(200, "GET", "/v1/vms", "")
	var key api.APIKey
	if s.want(200, "GET", "/v1/api_keys/laptop", "").into(t, &key); key.SignInDue.IsZero() || key.SignInDue.After(s.clock()) {
		t.Errorf("the key shows %v", key.SignInDue)
	}
	if runs() == nil {
		t.Error("a job still acts as the suspended key")
	}

	s.federate()
	s.want(200, "GET", "/v1/vms", "", "Authorization", "Bearer "+child.Key)
	if warned() || runs() != nil {
		t.Errorf("after the sign-in: a warning, or %v", runs())
	}
}

func TestTheTimeForASignInBeginsAtTheActivation(t *testing.T) {
	t.Parallel()
	c := &fake{tb: t, f: fsm.New(), shutdown: make(chan struct{}), now: time.Now().UTC()}
	c.do(fsm.InitCluster.Entry(fsm.ClusterInit{ClusterID: "11111111-1111-4111-8111-111111111111", Region: "here", Version: fsm.Version6,
		Node: fsm.NodeJoin{ID: nodeID, Name: "node1", Address: "127.0.0.1:7443"},
		Key:  fsm.KeyCreate{Name: "root", Hash: httpd.HashSecret(secret), Role: api.RoleAdmin}}))
	c.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID, Nonce: "n", Address: "127.0.0.1:7443", ClusterVersion: fsm.Version7}))
	s := c.serve(func(cfg *httpd.Config) {
		cfg.Status = func(context.Context) (*api.ClusterStatus, error) {
			return &api.ClusterStatus{Leader: "node1", ClusterVersion: c.f.Read().ClusterVersion()}, nil
		}
	})
	laptop := s.withKeyOfOIDCUser()
	s.wait(100 * oneDay)
	laptop(200, "GET", "/v1/vms", "")
	if plan := string(s.want(200, "POST", "/v1/cluster/activate?plan=true", `{"version":7}`).body); !strings.Contains(plan, "key laptop") {
		t.Errorf("the plan does not name the key: %s", plan)
	}
	s.want(204, "POST", "/v1/cluster/activate", `{"version":7}`)
	s.wait(29 * oneDay)
	laptop(200, "GET", "/v1/vms", "")
	s.wait(oneDay)
	laptop(401, "GET", "/v1/vms", "")
}
