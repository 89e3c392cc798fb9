package httpd_test

import (
	"encoding/json"
	"slices"
	"testing"
)

func TestWhoListsVMsLearnsThatTheirNodeIsUnreachable(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "POST", "/v1/vms", vmBody("web"))
	s.runOn("default/web")
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	own, other := s.as("own", `"role":"viewer","tenants":["default"]`), s.as("other", `"role":"viewer","tenants":["shop"]`)
	var healthy, silent, foreign struct{ Nodes []string }
	own(200, "GET", "/v1/unreachable-nodes", "").into(t, &healthy)
	s.fake.trouble = "does not answer"
	own(200, "GET", "/v1/unreachable-nodes?tenant=*", "").into(t, &silent)
	other(200, "GET", "/v1/unreachable-nodes?tenant=*", "").into(t, &foreign)
	if len(healthy.Nodes) != 0 || !slices.Equal(silent.Nodes, []string{"node1"}) || len(foreign.Nodes) != 0 {
		t.Errorf("got %v while it answers, %v while it is silent, %v for another tenant", healthy, silent, foreign)
	}
}

func TestWhatTheCommandLineShowsCanBeWrittenBack(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	var vm map[string]any
	s.want(201, "POST", "/v1/vms", vmBody("web")).into(t, &vm)
	vm["state"], vm["instance"] = "running", map[string]any{"state": "running"}
	raw, err := json.Marshal(vm)
	if err != nil {
		t.Fatal(err)
	}
	s.want(200, "PUT", "/v1/vms/web", string(raw))
	s.want(400, "POST", "/v1/vms", `{"name":"db","cpus":1,"memory_bytes":134217728,"state":"stopped"}`)
}
