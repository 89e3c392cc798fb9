//go:build e2e

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/fakevault"
)

// TestTheValuesOfAStoreOutsideAreNowhereButInTheSeed does for what a Vault holds
// what the test above does for the cluster's own secrets, while the Vault is sealed
// and opened again. What nodes prove themselves with, and the tokens that they get,
// are in no file at all. The same Vault locks the seal keys of the nodes.
func TestTheValuesOfAStoreOutsideAreNowhereButInTheSeed(t *testing.T) {
	t.Parallel()
	vault, dir := fakevault.Start(t), t.TempDir()
	first, next := "CANARY-STORED-"+strings.Repeat("Hn6", 9), "CANARY-REPLACED-"+strings.Repeat("Bt5", 9)
	vault.Put("default/db/shop", map[string]any{"password": first})
	c := harness.Start(t, harness.Options{})
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	write("proof", fakevault.SecretID)
	lockedBy(c, vault, dir, write("ca.pem", vault.CA()))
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
	do(0, "secret", "put", "ops/vault", "--file", write("credential", fakevault.SecretID))
	file := write("db.hcl", fmt.Sprintf("secret_store \"vault\" {\n address = %q\n ca = <<EOT\n%sEOT\n auth {\n  method = \"approle\"\n  role = \"role\"\n  secret = secret(\"ops/vault\")\n }\n}\n"+
		"vm \"db\" {\n cpus = 1\n memory = \"64MiB\"\n cloud_init {\n  file \"/key\" {\n   content = secret(\"vault/db/shop#password\")\n  }\n }\n}\n", vault.URL, vault.CA()))
	do(0, "plan", "-f", file)
	do(0, "apply", "-f", file, "--yes")
	shows("the guest runs", `"running"`)
	vault.Put("default/db/shop", map[string]any{"password": next})
	vault.Set(func() { vault.Sealed = true })
	do(0, "vm", "stop", "db")
	do(0, "vm", "start", "db", "--no-wait")
	shows("the store is sealed", "is sealed or under maintenance")
	vault.Set(func() { vault.Sealed = false })
	shows("the guest runs again", `"running"`)
	keys := keysIn(t, c, vault, do)
	backup := filepath.Join(dir, "backup")
	do(0, "cluster", "backup", "--out", backup, "--passphrase-file", write("passphrase", "canary correct horse battery"))
	harness.Until(t, 3*time.Minute, "the journal has who had the value", func() (bool, string) {
		out := do(0, "audit", "list", "-o", "json", "--limit", "1000")
		return strings.Contains(out, "default/vault/db/shop#password") && strings.Contains(out, "for secret_store/vault"), out
	})
	for _, args := range [][]string{{"secret-store", "show", "vault", "-o", "yaml"}, {"history", "vm/db"}, {"why", "vm/db"}, {"events", "--after", "1", "--limit", "10"}} {
		do(0, args...)
	}
	said.WriteString(argumentsOf(t, c))
	c.Shutdown()
	areLocked(t, c)
	nowhereButInTheSeed(t, c, backup, said.String(), spelled(first, next))
	proofs := spelled(append(keys, fakevault.SecretID, "hvs.canary-token")...)
	for path, text := range filesOf(t, c) {
		if found(text, proofs) >= 0 {
			t.Errorf("%s holds what a node proves itself with", path)
		}
	}
	if found([]byte(said.String()), proofs) >= 0 {
		t.Error("an answer holds what a node proves itself with")
	}
}

// keysIn has an API key put into the Vault, and made anew there. It returns both,
// which work.
func keysIn(t *testing.T, c *harness.Cluster, vault *fakevault.Vault, do func(status int, args ...string) string) []string {
	t.Helper()
	var keys []string
	comes := func() {
		t.Helper()
		harness.Until(t, time.Minute, "another key is in the Vault", func() (bool, string) {
			values, versions := vault.Newest("default/ops/ci")
			key, _ := values["key"].(string)
			if key != "" && !slices.Contains(keys, key) {
				keys = append(keys, key)
				return true, ""
			}
			return false, fmt.Sprint(versions, " versions")
		})
	}
	do(0, "key", "create", "ci", "--role", "viewer", "--into", "vault/ops/ci#key")
	comes()
	do(4, "secret-store", "delete", "vault", "--yes")
	do(0, "key", "rotate", "ci")
	comes()
	for _, key := range keys {
		if r := harness.Run(t, []string{"DEBVISOR_ADDR=" + strings.Join(c.Addresses(), ","), "DEBVISOR_CACERT=" + c.CAFile(), "DEBVISOR_KEY=" + key}, "whoami"); r.Status != 0 {
			t.Errorf("a key out of the Vault does not let in: %s", r.Stderr)
		}
	}
	return keys
}

// lockedBy has a Vault lock the seal keys of all nodes, which prove themselves by
// the file proof in a directory.
func lockedBy(c *harness.Cluster, vault *fakevault.Vault, dir, ca string) {
	for _, n := range c.Nodes {
		n.Configure(fmt.Sprintf("outbound_allow = [\"127.0.0.0/8\"]\ncredentials = %q\nseal {\n address = %q\n ca = %q\n key = \"debvisor\"\n auth = \"approle\"\n role = \"role\"\n file = \"proof\"\n}\n", dir, vault.URL, ca))
	}
}

// areLocked checks that the seal keys of all nodes are.
func areLocked(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		if keys := string(contentOf(t, filepath.Join(n.DataDir(), "seal-keys.json"))); !strings.Contains(keys, "vault:v1:") || strings.Contains(keys, `"key"`) {
			t.Errorf("the seal keys of %s are not locked", n.Name)
		}
	}
}
