//go:build e2e

package cluster_test

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// importAll forgets the state, and imports its objects again. That must change nothing.
func (w *tofuDir) importAll() {
	w.t.Helper()
	var state struct {
		Resources []struct {
			Mode, Type, Name string
			Instances        []struct{ Attributes struct{ Tenant, Name string } }
		}
	}
	if err := json.Unmarshal([]byte(w.wants(0, "state pull")), &state); err != nil {
		w.t.Fatal(err)
	}
	var imports string
	for _, r := range state.Resources {
		if a := r.Instances[0].Attributes; r.Mode == "managed" {
			imports += "import {\n to = " + r.Type + "." + r.Name + "\n id = \"" + strings.TrimPrefix(a.Tenant+"/"+a.Name, "/") + "\"\n}\n"
		}
	}
	w.write("terraform.tfstate", "")
	w.write("imports.tf", imports)
	w.apply("0 added, 0 changed, 0 destroyed")
	w.write("imports.tf", "")
}

func TestTerraformManagesEveryKind(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 1})
	pairDCs(t, c, startDC(t, "west", 1).Cluster)
	config, err := os.ReadFile("testdata/everykind.tf")
	if err != nil {
		t.Fatal(err)
	}
	outside := httptest.NewUnstartedServer(http.NotFoundHandler())
	outside.Config.ErrorLog = log.New(io.Discard, "", 0)
	outside.StartTLS()
	defer outside.Close()
	w := newTofuDir(t, c, string(config))
	tomorrow := time.Now().Add(24 * time.Hour).In(time.FixedZone("", 3600))
	w.env = append(w.env, "TF_VAR_server="+outside.Listener.Addr().String(), "TF_VAR_tomorrow="+tomorrow.Format(time.RFC3339))
	c.Must("license", "keygen", "--out", w.dir+"/issuer.key")
	c.Must("license", "issue", "--key", w.dir+"/issuer.key", "--tenant", "default", "--valid", "1y", "--out", w.dir+"/license")
	var kinds []api.Kind
	var sources string
	for _, k := range api.Kinds() {
		if !k.UserEdits && k.Name != api.KindSecret {
			continue
		}
		kinds = append(kinds, k)
		sources += fmt.Sprintf("data \"debvisor_%s\" \"read\" {\n name = debvisor_%[1]s.sample.name\n", k.Name)
		if k.TenantScope {
			sources += fmt.Sprintf(" tenant = debvisor_%s.sample.tenant\n", k.Name)
		}
		sources += "lifecycle {\n postcondition {\n condition = self.labels.stage == \"second\"\n error_message = \"No label.\"\n}\n}\n}\n"
	}
	each := func(stage string, want int) {
		t.Helper()
		for _, k := range kinds {
			o := client.ListOptions{All: k.TenantScope, Labels: map[string]string{"stage": stage}}
			list, err := c.Client(time.Minute).Objects(t.Context(), k, o)
			if err != nil {
				t.Fatal(err)
			}
			if len(list.Items) != want && (want != 0 || k.Name != k.Plural) {
				t.Errorf("%d %s have stage=%s, want %d; does everykind.tf have the kind?", len(list.Items), k.Plural, stage, want)
			}
		}
	}

	w.apply()
	each("first", 1)
	w.edit(`"first"`, `"second"`)
	w.apply("0 added", "0 destroyed")
	each("second", 1)
	exportBuildsTheSame(t, c, w.dir+"/store")
	w.importAll()
	w.write("sources.tf", sources)
	w.apply()
	w.write("sources.tf", "")
	w.write("provider.tf", `provider "debvisor" { accept_data_loss = true }`) // the tenant and the pool go with their trash
	w.wants(1, "destroy -auto-approve", "is used by monitoring_config")       // the settings of the cluster stay
	_, err = c.Client(time.Minute).Call(t.Context(), http.MethodPatch, "/v1/monitoring_config/cluster", nil,
		map[string]any{"assistant": nil}, new(any))
	if err != nil {
		t.Fatal(err)
	}
	w.wants(0, "destroy -auto-approve")
	each("second", 0)
}

// exportBuildsTheSame plans the export of a cluster there, and applies it to an empty one. store is the path of its backup store.
func exportBuildsTheSame(t *testing.T, c *harness.Cluster, store string) {
	t.Helper()
	save := func(text string) string {
		file := filepath.Join(t.TempDir(), "export.hcl")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	all := c.Must("export").Stdout
	c.Must("plan", "--detailed-exitcode", "-f", save(all))

	empty := harness.Start(t, harness.Options{Nodes: 1, Args: []string{"--host-commands"}})
	pairDCs(t, empty, startDC(t, "west", 1).Cluster)
	empty.Must("secret", "put", "ops/password", "--file", save("c2FtcGxlLXZhbHVlLW9mLWEtc2VjcmV0LTAxMjM0NTY="))
	all = strings.ReplaceAll(all, store, t.TempDir())
	empty.Must("apply", "--yes", "--no-wait", "-f", save(all))
	if copied := empty.Must("export").Stdout; copied != all {
		t.Errorf("the new cluster has\n%s\ninstead of\n%s", copied, all)
	}
}
