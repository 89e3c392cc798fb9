//go:build lab

package cluster_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const databasePassword = `it's "$ecret"`

// askApp runs a client on the host of an app's VM, with its address as the last argument, until the answer has a text.
func (s *realHosts) askApp(name, want string, client ...string) {
	s.t.Helper()
	var vm struct {
		api.VM
		Instance api.Instance
	}
	if err := json.Unmarshal([]byte(s.Must("vm", "show", name, "-o", "json").Stdout), &vm); err != nil {
		s.t.Fatal(err)
	}
	host := slices.Index(s.Nodes, s.Node(vm.Instance.Owner))
	args := slices.Concat([]string{"netns", "exec", netns(host)}, client, vm.NICs[0].Addresses[:1])
	env := []string{"PGPASSWORD=" + databasePassword, "PGCONNECT_TIMEOUT=10", "PATH=" + os.Getenv("PATH")}
	began := time.Now()
	for range time.Tick(5 * time.Second) {
		r := harness.RunProgram(s.t, env, "ip", args...)
		if strings.Contains(r.Stdout, want) {
			s.t.Log("app", name, "answered after", time.Since(began))
			return
		}
		if time.Since(began) > 15*time.Minute {
			s.t.Fatalf("app %s does not answer: %v\n%s", name, r, s.Run("vm", "log", name).Stdout)
		}
	}
}

// TestRealAppsAnswerAndKeepTheirData omits the firewalls, which need Debian's kernel on the host.
func TestRealAppsAnswerAndKeepTheirData(t *testing.T) {
	lab.Require(t)
	image := lab.DebianImage(t)
	harness.Isolated(t, func(t *testing.T) {
		s := makeRealHostsWith(t, (*realHosts).shareNetwork)
		s.Must("image", "create", "debian-13", "--file", image)
		password := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(password, []byte(databasePassword+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		s.Must("secret", "put", "db", "--file", password)
		query := func(want, sql string) { s.askApp("db", want, "psql", "-X", "-U", "app", "-c", sql, "-h") }
		install := strings.Fields("app install postgresql --name db --var password_secret=db --var data_size=1GiB --var firewall=false")

		s.Must(install...)
		query("INSERT", "CREATE TABLE kept (word text); INSERT INTO kept VALUES ('precious')")
		s.Must("app", "upgrade", "db", "--var", "database=second")
		if trash := s.Must("trash", "list").Stdout; !strings.Contains(trash, "db-root") {
			t.Errorf("the root disk was not replaced: %s", trash)
		}
		query("precious", "TABLE kept")
		s.Must("app", "remove", "db")
		s.Must(install...) // its VM can open the volume only after the old guest has closed it
		s.Must("vm", "stop", "db", "--force")

		s.Must("app", "install", "nginx", "--var", "data_size=1GiB", "--var", "firewall=false")
		s.askApp("nginx", "/srv/data/www", "curl", "--silent", "--noproxy", "*", "--max-time", "10")
	})
}
