//go:build e2e

package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestPeopleSignInAtAnyNode signs in at a node that does not lead, on real
// processes: the leader checks, every node knows the session, and goes on
// knowing it when the leader has gone.
func TestPeopleSignInAtAnyNode(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	dir := t.TempDir()
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	first, own, second := write("first", "canary tramway olive quartz"), write("own", "canary violin harbour mosaic"), write("second", "canary granite ferry lantern")
	c.Must("user", "create", "ada", "--role", "developer")
	c.Must("user", "password", "ada", "--password-file", first)

	follower := c.Others(c.Leader())[0]
	env := []string{"DEBVISOR_CACERT=" + c.CAFile(), "XDG_CONFIG_HOME=" + dir}
	as := func(status int, args ...string) harness.Result {
		t.Helper()
		r := harness.Run(t, append([]string{"DEBVISOR_ADDR=" + strings.Join(c.Addresses(), ",")}, env...), args...)
		if r.Status != status {
			t.Fatalf("%v: %v, want status %d", args, r, status)
		}
		return r
	}
	as(5, "vm", "list")
	as(5, "login", "ada", "--password-file", second)
	as(0, "--addr", follower.Address, "login", "ada", "--password-file", first)
	as(5, "vm", "list")
	as(0, "password", "--current-file", first, "--password-file", own)
	for _, node := range c.Addresses() {
		if r := as(0, "--addr", node, "whoami"); !strings.Contains(r.Stdout, "user:ada") {
			t.Errorf("%s takes ada for %s", node, r.Stdout)
		}
	}
	as(0, "vm", "create", "web", "--cpus", "1", "--memory", "128MiB")
	as(5, "user", "list")
	as(5, "user", "sign-out", "--all", "--yes")
	if r := c.Must("user", "sign-out", "--all", "--plan"); !strings.Contains(r.Stdout, "1 to delete") {
		t.Errorf("the plan does not say whose session ends:\n%s", r.Stdout)
	}
	c.Must("user", "sign-out", "--all", "--yes")
	for _, node := range c.Addresses() {
		as(5, "--addr", node, "vm", "list")
	}
	as(0, "login", "ada", "--password-file", own)
	c.Leader().Kill()
	as(0, "vm", "list")
	as(0, "password", "--current-file", own, "--password-file", second)
	as(0, "logout")
	as(5, "vm", "list")
	as(3, "logout")
	if left, err := filepath.Glob(filepath.Join(dir, "debvisor", "*")); err != nil || len(left) > 0 {
		t.Errorf("signing out leaves %v", left)
	}
	if r := c.Must("history", "vm/web"); !strings.Contains(r.Stdout, "user:ada") {
		t.Errorf("the history does not tell who made the VM:\n%s", r.Stdout)
	}
	harness.Until(t, time.Minute, "the list tells when and from where the admin's key was used", func() (bool, string) {
		r := c.Must("key", "list")
		return strings.Contains(r.Stdout, " ago, 127.0.0.1"), r.Stdout
	})
}

// TestAUserComesInWithACertificate makes, renews and revokes certificates on
// real processes: any node signs, every node knows, and none that was revoked
// opens anything.
func TestAUserComesInWithACertificate(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	file := filepath.Join(t.TempDir(), "ada.pem")
	c.Must("user", "create", "ada", "--role", "developer")
	follower := c.Others(c.Leader())[0]
	c.Must("--addr", follower.Address, "certificate", "create", "ada", "--out", file, "--life", "1h")
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("the file: %v, %v", info.Mode(), err)
	}
	env := []string{"DEBVISOR_CACERT=" + c.CAFile(), "DEBVISOR_CERT=" + file, "XDG_CONFIG_HOME=" + t.TempDir()}
	as := func(status int, args ...string) harness.Result {
		t.Helper()
		r := harness.Run(t, append([]string{"DEBVISOR_ADDR=" + strings.Join(c.Addresses(), ",")}, env...), args...)
		if r.Status != status {
			t.Fatalf("%v: %v, want status %d", args, r, status)
		}
		return r
	}
	for _, node := range c.Addresses() {
		if r := as(0, "--addr", node, "whoami"); !strings.Contains(r.Stdout, "user:ada") {
			t.Errorf("%s takes ada for %s", node, r.Stdout)
		}
	}
	as(0, "vm", "create", "web", "--cpus", "1", "--memory", "128MiB")
	as(5, "user", "list")
	as(5, "certificate", "create", "admin", "--out", filepath.Join(t.TempDir(), "x.pem"))
	before, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	as(0, "certificate", "renew", file)
	if after, err := os.ReadFile(file); err != nil || string(after) == string(before) {
		t.Fatalf("after the renewal it is the same: %v", err)
	}
	as(0, "vm", "list")
	c.Leader().Kill()
	as(0, "vm", "list")
	c.Must("user", "sign-out", "ada")
	for _, node := range c.Addresses() {
		if r := harness.Run(t, append([]string{"DEBVISOR_ADDR=" + node}, env...), "vm", "list"); r.Status == 0 {
			t.Errorf("%s lets a revoked certificate in", node)
		}
	}
	if r := c.Must("history", "vm/web"); !strings.Contains(r.Stdout, "user:ada") {
		t.Errorf("the history does not tell who made the VM:\n%s", r.Stdout)
	}
}
