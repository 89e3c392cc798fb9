package confidential_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestCallersWhoMayNotChangeAVMStillWorkWithIt(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	viewer := s.newKey("viewer", "--role viewer")

	t.Log("an unchanged file plans nothing, and a changed value is noticed")
	vms, _, _ := strings.Cut(s.read(s.file), `host_config "motd"`) // viewers may not list the rest
	const plan = "plan --set markers -o json -f %s"
	if r := s.as(viewer, plan, s.write("same.hcl", vms)); r.Status != 0 || !strings.Contains(r.Stdout, `"changes": []`) {
		t.Errorf("got %v", r)
	}
	changed := strings.Replace(vms, "leak-developer-file", "another", 1)
	if r := s.as(viewer, plan, s.write("changed.hcl", changed)); strings.Contains(r.Stdout, `"changes": []`) {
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

	t.Log("an edit that lacks a permission is refused for that reason")
	developer := s.newKey("developer", "--role developer")
	if r := s.as(developer, "job disable host"); r.Status != 5 {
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

func TestAHookDoesNotSignWithASecretThatItsOwnerHasLost(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	developer := s.newKey("developer", "--role developer")
	if r := s.as(developer, "owner take secret_hook/notify --yes"); r.Status != 0 {
		t.Fatal(r)
	}
	s.send(s.Key(), http.MethodPatch, "/v1/receivers/chat", map[string]string{"secret": api.SecretName("app/key")}).want(http.StatusOK)
	s.do("secret put app/other --file %s", s.path("secret"))
	s.do("secret rotate app/other --yes")
	harness.Until(t, time.Minute, "the call is refused", func() (bool, string) {
		tasks := s.send(s.Key(), http.MethodGet, "/v1/tasks?verb="+api.TaskSecretHook, nil).body
		return strings.Contains(tasks, "may not reveal secret app/key"), tasks
	})
}

func TestAKeyOfOneTenantCanFetchItself(t *testing.T) {
	t.Parallel()
	s := &site{Cluster: harness.Start(t, harness.Options{Nodes: 1}), t: t}
	s.do("tenant create acme")
	s.do("key create ci --role developer --tenant acme --into ci/key")
	key := strings.TrimSpace(s.do("secret get ci/key --tenant acme").Stdout)
	if r := s.as(key, "secret get ci/key --tenant acme"); r.Status != 0 {
		t.Errorf("exit status %d: %s", r.Status, r.Stderr)
	}
}
