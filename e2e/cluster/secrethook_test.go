//go:build e2e

package cluster_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestWhoNeedsASecretHearsOfItsNextValue: a receiver is told by name, again if it
// failed, and a VM that has the value is restarted with the new one.
func TestWhoNeedsASecretHearsOfItsNextValue(t *testing.T) {
	t.Parallel()
	dir, heard, key := t.TempDir(), make(chan string, 10), "CANARY-SIGNS-"+strings.Repeat("Lm4", 9)
	failed := false // the receiver is asked by one after the other
	receiver := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if at, _, ok := strings.Cut(strings.TrimPrefix(r.Header.Get("Debvisor-Signature"), "t="), ","); err != nil || !ok || r.Header.Get("Debvisor-Signature") != "t="+at+",v1="+signed(key, at, body) {
			t.Errorf("%s is signed with %q: %v", body, r.Header.Get("Debvisor-Signature"), err)
		}
		if !failed {
			failed = true
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		heard <- string(body)
	}))
	t.Cleanup(receiver.Close)
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	c := harness.Start(t, harness.Options{Nodes: 1})
	ca := write("ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: receiver.Certificate().Raw})))
	c.Nodes[0].Configure(fmt.Sprintf("outbound_allow = [\"127.0.0.0/8\"]\noutbound_ca = %q\n", ca))
	c.Must("secret", "put", "hooks/key", "--file", write("key", key))
	c.Must("secret", "put", "db/root", "--file", write("value", "CANARY-BEFORE-"+key))
	c.Must("apply", "--yes", "-f", write("db.hcl", fmt.Sprintf("secret_hook \"told\" {\n secrets = [\"db/*\"]\n url = %q\n sign_with = secret(\"hooks/key\")\n restart_vms = true\n}\n"+
		"vm \"db\" {\n cpus = 1\n memory = \"64MiB\"\n cloud_init {\n  file \"/key\" {\n   content = secret(\"db/root\")\n  }\n }\n}\n", receiver.URL)))
	harness.Until(t, 3*time.Minute, "the guest runs", func() (bool, string) {
		out := c.Must("vm", "show", "db", "-o", "json").Stdout
		return strings.Contains(out, `"running"`), out
	})
	value := c.Must("secret", "rotate", "db/root").Stdout
	select {
	case body := <-heard:
		var told struct{ ID, Event, Hook, Tenant, Secret string }
		if err := json.Unmarshal([]byte(body), &told); err != nil || told.ID == "" || told.Event != "secret.rotated" || told.Hook != "told" || told.Tenant != "default" || told.Secret != "db/root" {
			t.Errorf("the receiver heard %s: %v", body, err)
		}
		if now := c.Must("secret", "get", "db/root").Stdout; strings.Contains(body, now) || strings.Contains(value, now) {
			t.Error("the value was told")
		}
	case <-time.After(3 * time.Minute):
		t.Fatalf("the receiver heard nothing: %s", c.Must("task", "list", "-o", "json").Stdout)
	}
	harness.Until(t, 3*time.Minute, "the VM was restarted", func() (bool, string) {
		out := c.Must("task", "list", "-o", "json").Stdout
		var tasks []struct{ Verb, Object, State string }
		if err := json.Unmarshal([]byte(out), &tasks); err != nil {
			return false, err.Error()
		}
		for _, task := range tasks {
			if task.Verb == "vm.restart" && task.Object == "default/db" && task.State == "done" {
				return true, ""
			}
		}
		return false, out
	})
	if out := c.Must("vm", "show", "db", "-o", "json").Stdout; strings.Contains(out, "has changed") {
		t.Errorf("the guest has the former value: %s", out)
	}
}

func signed(key, at string, body []byte) string {
	mac := hmac.New(sha256.New, []byte(key))
	_, _ = fmt.Fprintf(mac, "%s.%s", at, body)
	return hex.EncodeToString(mac.Sum(nil))
}
