//go:build e2e

package cluster_test

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestTheValuesOfSecretsAreNowhereButInTheSeed plants values, does with them all
// that can be done, wrong things too, on real processes, and looks for them in
// what every command said, in the arguments of every process, in a backup, and
// in every file of every node: log, snapshots, journal, output. Only the
// machine has them, in the seed of the guest that it runs.
func TestTheValuesOfSecretsAreNowhereButInTheSeed(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	dir := t.TempDir()
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	hash, key, next, lost := "$6$canaryone$"+strings.Repeat("Kq7", 9), "CANARY-PRIVATE-KEY-"+strings.Repeat("Zw4", 9), "CANARY-NEXT-KEY-"+strings.Repeat("Jx2", 9), "CANARY-GONE-"+strings.Repeat("Pv8", 9)
	var said strings.Builder
	do := func(status int, args ...string) string {
		t.Helper()
		r := c.Wants(status, args...)
		said.WriteString(r.Stdout + r.Stderr)
		return r.Stdout
	}
	shows := func(what string, words ...string) {
		t.Helper()
		harness.Until(t, 3*time.Minute, what, func() (bool, string) {
			out := do(0, "vm", "show", "db", "-o", "json")
			return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(out, w) }), out
		})
	}
	opens := plantedEverywhere(t, c, write, do)
	follower := c.Others(c.Leader())[0]
	do(0, "--addr", follower.Address, "secret", "put", "db/root", "--file", write("hash", hash))
	do(0, "secret", "put", "db/tls", "--file", write("key", key), "--plan")
	do(0, "secret", "put", "db/tls", "--file", write("key", key), "-o", "json")
	do(0, "secret", "put", "db/gone", "--file", write("lost", lost))
	do(4, "secret", "put", "db/gone", "--create", "--file", write("lost", lost))
	do(1, "secret", "put", "DB//gone", "--file", write("lost", lost))
	for _, n := range c.Nodes { // every voter can, and nobody's answer is looked at
		if r := c.Wants(0, "--addr", n.Address, "secret", "get", "db/root"); r.Stdout != hash {
			t.Errorf("%s shows another value", n.Name)
		}
	}
	file := write("db.hcl", "vm \"db\" {\n cpus = 1\n memory = \"64MiB\"\n cloud_init {\n  user \"root\" {\n   password_hash = secret(\"db/root\")\n  }\n  file \"/key\" {\n   content = secret(\"db/tls\")\n  }\n }\n}\n")
	if out := do(0, "plan", "-f", file); !strings.Contains(out, "db") {
		t.Errorf("the plan: %s", out)
	}
	do(0, "apply", "-f", file, "--yes")
	shows("the guest runs", `"running"`)
	do(0, "secret", "put", "db/tls", "--file", write("next", next))
	shows("the change is pending", "secret db/tls has changed")
	do(0, "secret", "put", "db/root", "--file", write("nohash", lost))
	do(0, "vm", "stop", "db")
	do(0, "vm", "start", "db", "--no-wait")
	shows("a guest that has booted starts without a value that is no hash", `"running"`, "omits secret db/root")
	do(0, "apply", "-f", write("new.hcl", strings.Replace(string(contentOf(t, file)), `vm "db"`, `vm "new"`, 1)), "--yes", "--no-wait")
	harness.Until(t, 3*time.Minute, "a new guest refuses that value", func() (bool, string) {
		out := do(0, "vm", "show", "new", "-o", "json")
		return strings.Contains(out, "db/root does not contain a password hash"), out
	})
	do(0, "secret", "put", "db/root", "--file", write("hash", hash))
	do(4, "secret", "delete", "db/root", "--yes")
	do(0, "secret", "delete", "db/gone", "--yes")
	backup := filepath.Join(dir, "backup")
	do(0, "cluster", "backup", "--out", backup, "--passphrase-file", write("passphrase", "canary correct horse battery"))
	harness.Until(t, 3*time.Minute, "the journal has who was shown the value", func() (bool, string) {
		out := do(0, "audit", "list", "-o", "json", "--limit", "1000")
		return strings.Contains(out, `"reveal"`) && strings.Contains(out, "for vm/default/db") && strings.Contains(out, "default/db.root"), out
	})
	for _, args := range [][]string{{"secret", "list", "-o", "json"}, {"secret", "show", "db/root", "-o", "yaml"}, {"history", "secret/db.tls"}, {"history", "vm/db"}, {"why", "vm/db"}, {"events", "--kind", "secret", "--after", "1", "--limit", "6", "-o", "json"}, {"events", "--after", "1", "--limit", "10"}, {"task", "list", "-o", "json"},
		{"user", "list", "-o", "json"}, {"key", "list", "-o", "json"}, {"session", "list", "-o", "json"}, {"mfa", "list", "-o", "json"},
		{"doctor", "--client"}} {
		do(0, args...)
	}
	said.WriteString(metricsOf(t, c) + argumentsOf(t, c))
	c.Shutdown()
	nowhereButInTheSeed(t, c, backup, said.String(), spelled(append(opens, hash, key, next, lost)...))
}

// plantedEverywhere plants random values through each node: those that let somebody in, and
// some that are refused, or kept as a secret.
func plantedEverywhere(t *testing.T, c *harness.Cluster, write func(name, text string) string, do func(int, ...string) string) (all []string) {
	t.Helper()
	const canariesMin = 32
	plant := func() string {
		all = append(all, strings.ToLower(rand.Text()+rand.Text()))
		return all[len(all)-1]
	}
	for _, n := range c.Nodes {
		all = append(all, whatOpens(t, c, n, write)...)
		do(0, "--addr", n.Address, "secret", "put", "of/"+n.Name, "--file", write("value", plant()))
		do(3, "--addr", n.Address, "user", "password", "nobody", "--password-file", write("value", plant()))
		for credential, args := range map[string][]string{
			"":                       {"login", "ada-" + n.Name, "--password-file", write("value", plant())},
			"dvk_planted_" + plant(): {"vm", "list"},
			"dvs_planted_" + plant(): {"vm", "list"},
		} {
			r := harness.Run(t, []string{"DEBVISOR_ADDR=" + n.Address, "DEBVISOR_CACERT=" + c.CAFile(), "XDG_CONFIG_HOME=" + t.TempDir(), "DEBVISOR_KEY=" + credential}, args...)
			if r.Status != 5 || found([]byte(r.Stdout+r.Stderr), spelled(all...)) >= 0 {
				t.Errorf("%s with a wrong credential ends with %d, want 5 and none of it said", args[0], r.Status)
			}
		}
	}
	if len(all) < canariesMin {
		t.Fatalf("%d values were planted, want %d", len(all), canariesMin)
	}
	return all
}

// whatOpens plants what lets somebody in: a password, an API key, a join token, a
// session and the secret of a second factor. Those who made them have seen them.
func whatOpens(t *testing.T, c *harness.Cluster, n *harness.Node, write func(name, text string) string) []string {
	t.Helper()
	user, first, own := "ada-"+n.Name, "canary "+rand.Text(), "canary "+rand.Text()
	c.Must("user", "create", user, "--role", "viewer")
	c.Must("--addr", n.Address, "user", "password", user, "--password-file", write("first", first))
	home := t.TempDir()
	as := func(args ...string) string {
		r := harness.Run(t, []string{"DEBVISOR_ADDR=" + n.Address, "DEBVISOR_CACERT=" + c.CAFile(), "XDG_CONFIG_HOME=" + home}, args...)
		if r.Status != 0 {
			t.Fatalf("%v: %v", args, r)
		}
		return r.Stdout
	}
	as("login", user, "--password-file", write("first", first))
	as("password", "--current-file", write("first", first), "--password-file", write("own", own))
	var factor api.FactorSecret
	if err := json.Unmarshal([]byte(as("mfa", "enable", "--password-file", write("own", own), "-o", "json")), &factor); err != nil {
		t.Fatal(err)
	}
	out := []string{first, own, factor.Secret}
	files, err := filepath.Glob(filepath.Join(home, "debvisor", "*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no session is kept: %v", err)
	}
	texts := c.Must("--addr", n.Address, "key", "create", "planted-"+n.Name, "--role", "viewer").Stdout + "\n" + c.Must("--addr", n.Address, "node", "token").Stdout
	for _, file := range files {
		texts += "\n" + string(contentOf(t, file))
	}
	// The secret parts: of a key and a session what follows the name.
	found := regexp.MustCompile(`(?:dv[ks]_[a-z0-9-]+_|debvisor1-)([a-z0-9]{40,})`).FindAllStringSubmatch(texts, -1)
	if len(found) != 3 {
		t.Fatalf("%d keys, sessions and tokens were made, want 3", len(found))
	}
	for _, f := range found {
		out = append(out, f[1])
	}
	return out
}

// metricsOf is what a node tells of itself, and the newest of its journal.
func metricsOf(t *testing.T, c *harness.Cluster) string {
	t.Helper()
	var out strings.Builder
	send := sender(t, c)
	for _, path := range []string{"/metrics", "/v1/audit?limit=1000", "/v1/cluster"} {
		resp, raw := send(&request{method: "GET", path: path})
		if resp.StatusCode != http.StatusOK {
			t.Errorf("%s: %s", path, resp.Status)
		}
		out.Write(raw)
	}
	return out.String()
}

// argumentsOf is the command lines of the nodes.
func argumentsOf(t *testing.T, c *harness.Cluster) string {
	t.Helper()
	var out strings.Builder
	for _, n := range c.Nodes {
		out.Write(contentOf(t, fmt.Sprintf("/proc/%d/cmdline", n.PID())))
	}
	return out.String()
}

// nowhereButInTheSeed looks for values where they could have got to.
func nowhereButInTheSeed(t *testing.T, c *harness.Cluster, backup, said string, spellings [][]byte) {
	t.Helper()
	for what, text := range map[string][]byte{"an answer or the arguments of a process": []byte(said), "the backup": contentOf(t, backup)} {
		if i := found(text, spellings); i >= 0 {
			t.Errorf("%s holds a value", what)
		}
	}
	seeds := 0
	for path, text := range filesOf(t, c) {
		switch i := found(text, spellings); {
		case i >= 0 && strings.Contains(path, string(filepath.Separator)+"sim"+string(filepath.Separator)):
			seeds++
		case i >= 0:
			t.Errorf("%s holds a value", path)
		}
	}
	if seeds == 0 {
		t.Error("no machine has the seed: values are looked for in vain")
	}
}

// spelled is the values as they are, in base64 (of JSON), and hexadecimal.
func spelled(values ...string) [][]byte {
	var out [][]byte
	for _, v := range values {
		out = append(out, []byte(v), []byte(base64.StdEncoding.EncodeToString([]byte(v))[:len(v)]), []byte(hex.EncodeToString([]byte(v))))
	}
	return out
}

func found(text []byte, spellings [][]byte) int {
	for i, s := range spellings {
		if bytes.Contains(text, s) {
			return i
		}
	}
	return -1
}

func contentOf(t *testing.T, file string) []byte {
	t.Helper()
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// filesOf is the content of every file of every node.
func filesOf(t *testing.T, c *harness.Cluster) map[string][]byte {
	t.Helper()
	out := map[string][]byte{}
	for _, n := range c.Nodes {
		err := filepath.WalkDir(n.Dir, func(path string, d fs.DirEntry, err error) error {
			const fileMax = 256 << 20
			if info, e := os.Stat(path); err != nil || !d.Type().IsRegular() || e != nil || info.Size() > fileMax {
				return nil //nolint:nilerr // what goes away while we look holds nothing any more
			}
			out[path] = bytes.TrimRight(contentOf(t, path), "\x00") // logs are laid out in advance
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return out
}
