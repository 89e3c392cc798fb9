package confidential_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestCallersWhoMayNotChangeAVMStillWorkWithIt(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	viewer := s.newKey("viewer", "--role viewer")

	t.Log("an unchanged file plans nothing, and a changed value is noticed")
	vms, _, _ := strings.Cut(s.read(s.file), `host_config "motd"`) // viewers may not list the rest
	if r := s.as(viewer, "plan -o json -f %s", s.write("same.hcl", vms)); r.Status != 0 || !strings.Contains(r.Stdout, `"changes": []`) {
		t.Errorf("got %v", r)
	}
	changed := strings.Replace(vms, "leak-developer-file", "another", 1)
	if r := s.as(viewer, "plan -o json -f %s", s.write("changed.hcl", changed)); strings.Contains(r.Stdout, `"changes": []`) {
		t.Errorf("got %v", r)
	}

	t.Log("an edit can be planned")
	if r := s.as(viewer, "vm set db --cpus 2 --plan"); r.Status != 0 || strings.Contains(r.Stdout, "cloud_init") {
		t.Errorf("got %v", r)
	}

	t.Log("a placeholder never replaces a value")
	var vm api.VM
	s.check(json.Unmarshal([]byte(s.send(viewer, http.MethodGet, "/v1/vms/db", nil).want(http.StatusOK).body), &vm))
	if a := s.send(s.Key(), http.MethodPut, "/v1/vms/db", vm); a.status != http.StatusBadRequest || !strings.Contains(a.body, "placeholder") {
		t.Errorf("got %d %s", a.status, a.body)
	}
	exported := s.write("markers.hcl", s.as(viewer, "vm show appliance -o hcl").Stdout)
	if r := s.Run("apply", "--yes", "-f", exported); r.Status == 0 || !strings.Contains(r.Stderr, "placeholder") {
		t.Errorf("got %v", r)
	}

	t.Log("a rule that protects one VM also protects its values, in the past and in its copies")
	s.do("vm snapshot create db monday")
	s.send(s.Key(), http.MethodPost, "/v1/roles", api.Role{Name: "careful", Inherits: []string{api.RoleDeveloper}, Rules: []api.RoleRule{
		{Effect: "deny", Verbs: []string{"update"}, Kinds: []string{api.KindVM}, Names: []string{"db"}}}}).want(http.StatusCreated)
	careful := reader{name: "careful", key: s.newKey("careful", "--role careful")}
	for _, path := range []string{"/v1/vms/db", "/v1/snapshots", "/v1/vms/db/snapshots", "/v1/history/vm/db"} {
		careful.note(t, path, s.send(careful.key, http.MethodGet, path, nil).want(http.StatusOK).body)
	}
	careful.note(t, "a start", s.send(careful.key, http.MethodPost, "/v1/vms/db/start", struct{}{}).want(http.StatusOK).body)
	s.send(careful.key, http.MethodPost, "/v1/vms/db/clone", api.CloneArgs{Name: "mine"}).want(http.StatusForbidden)
	if r := s.as(careful.key, "vm export db --to %s", s.path("export")); r.Status == 0 {
		t.Errorf("an export without the user-data is incomplete: %v", r)
	}
	if a := s.send(careful.key, http.MethodGet, "/v1/vms", nil); !strings.Contains(a.body, "leak-developer-ovf") {
		t.Errorf("the other VMs keep their values: %s", a.body)
	}
}
