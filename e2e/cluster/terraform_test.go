package cluster_test

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lint"
	"github.com/debvisor/debvisor/e2e/realtofu"
)

// tofuDir is a configuration of OpenTofu with its state.
type tofuDir struct {
	t            *testing.T
	program, dir string
	env          []string
	config       string
}

var buildProvider = sync.OnceValue(func() error {
	root, err := lint.Root(".")
	if err != nil {
		return err
	}
	return realtofu.BuildProvider(context.Background(), root)
})

func newTofuDir(t *testing.T, c *harness.Cluster, config string) *tofuDir {
	t.Helper()
	w := &tofuDir{t: t, program: realtofu.Program(harness.Root(t)), dir: t.TempDir()}
	if w.program == "" {
		t.Skip("requires OpenTofu 1.11; make setup-tofu installs it")
	}
	if err := buildProvider(); err != nil {
		t.Fatal(err)
	}
	env, err := realtofu.Prepare(harness.Root(t), w.dir)
	if err != nil {
		t.Fatal(err)
	}
	w.env = slices.Concat(c.Env, env)
	w.declare(config)
	return w
}

func (w *tofuDir) write(name, text string) {
	w.t.Helper()
	if err := os.WriteFile(filepath.Join(w.dir, name), []byte(text), 0o600); err != nil {
		w.t.Fatal(err)
	}
}

func (w *tofuDir) declare(config string) {
	w.config = config
	w.write("main.tf", config)
}

func (w *tofuDir) edit(from, to string) {
	w.t.Helper()
	if !strings.Contains(w.config, from) {
		w.t.Fatalf("the configuration lacks %q", from)
	}
	w.declare(strings.ReplaceAll(w.config, from, to))
}

// wants runs a command, and checks its exit status and that its output has the words.
func (w *tofuDir) wants(status int, command string, words ...string) string {
	w.t.Helper()
	r := harness.RunProgram(w.t, w.env, w.program, append([]string{"-chdir=" + w.dir}, strings.Fields(command)...)...)
	unwrapped := strings.Join(strings.Fields(r.Stdout+r.Stderr), " ")
	missing := slices.IndexFunc(words, func(word string) bool { return !strings.Contains(unwrapped, word) })
	if r.Status != status || missing >= 0 || strings.Contains(unwrapped, "bug in the provider") {
		w.t.Fatalf("tofu %s: exit status %d, want %d and %q\n%s%s", command, r.Status, status, words, r.Stdout, r.Stderr)
	}
	return r.Stdout
}

func (w *tofuDir) plansNothing(words ...string) {
	w.t.Helper()
	w.wants(0, "plan -detailed-exitcode", words...)
}

func (w *tofuDir) apply(words ...string) {
	w.t.Helper()
	w.wants(0, "apply -auto-approve", words...)
	w.plansNothing()
}

func TestTheTerraformGuideManagesAVM(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile(filepath.Join(harness.Root(t), "docs/guide/terraform.md"))
	if err != nil {
		t.Fatal(err)
	}
	var config string
	for _, block := range strings.Split(string(guide), "```terraform\n")[1:] {
		block, _, _ = strings.Cut(block, "```")
		config += block
	}
	c := harness.Start(t, harness.Options{Nodes: 1})
	w := newTofuDir(t, c, config)
	w.write("versions.tf", "")
	w.write("base.raw", strings.Repeat("\x00", 510)+"\x55\xaa"+strings.Repeat("\x00", 1<<20-512))
	const password = "only-the-cluster-has-this"
	w.env = append(w.env, "TF_VAR_db_password="+password)
	w.edit("GiB", "00MiB")
	w.apply()
	if state := w.wants(0, "state pull", `"running"`, "10.80.0."); strings.Contains(state, password) {
		t.Error("the state has the secret")
	}

	c.Must("vm", "set", "web", "--cpus", "1")
	w.wants(0, "apply -auto-approve", "1 -> 2", "0 added, 1 changed, 0 destroyed")
	var vm api.VM
	err = json.Unmarshal([]byte(c.Must("vm", "show", "web", "-o", "json").Stdout), &vm)
	if err != nil || vm.CPUs != 2 {
		t.Errorf("the VM has %d CPUs: %v", vm.CPUs, err)
	}

	w.edit(`size = `, `sise = `)
	w.wants(1, "validate", "sise")
	w.edit(`sise = `, `size = `)
	w.wants(0, "destroy -auto-approve", "default/web-root")
	c.Wants(3, "vm", "show", "web")
	c.Must("trash", "restore", "volume/web-root")
}

func TestTerraformPlansNothingWithAViewersKey(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 1})
	w := newTofuDir(t, c, `
resource "debvisor_vm" "db" {
  name   = "db"
  cpus   = 1
  memory = "64MiB"
  cloud_init = {
    user_data = "#cloud-config\ntimezone: UTC\n"
    commands  = [["echo", "a token"]]
  }
}`)
	w.apply()
	var viewer api.ShownSecret
	if err := json.Unmarshal([]byte(c.Must("key", "create", "drift", "--role", "viewer", "-o", "json").Stdout), &viewer); err != nil {
		t.Fatal(err)
	}
	w.env = append(w.env, "DEBVISOR_KEY="+viewer.Key)
	w.plansNothing()
	w.edit("UTC", "Europe/Paris")
	w.wants(1, "plan -detailed-exitcode", "may not")
}
