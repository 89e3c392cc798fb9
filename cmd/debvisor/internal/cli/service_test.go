//go:build linux

package cli

import (
	"strings"
	"testing"
)

// TestAServiceAccountWorksFromTheCommandLine: it has a key, which may what the
// account may, and no password; what becomes of it becomes of the key.
func TestAServiceAccountWorksFromTheCommandLine(t *testing.T) {
	t.Parallel()
	lines, _ := startDev(t, t.TempDir(), 1)
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	dir := t.TempDir()
	write := func(name, text string) string { return writeIn(t, dir, name, text) }
	u.must("apply --yes -f " + write("bot.hcl", "user \"bot\" {\n  service = true\n  roles = [\"viewer\"]\n}\n"))
	u.must("user create other --service --role viewer")
	u.must("key create theirs --owner other --role viewer")
	shown := u.must("key create ci --owner bot --role operator")
	bot := &user{t: t, env: map[string]string{}}
	for name, value := range u.env {
		bot.env[name] = value
	}
	delete(bot.env, "DEBVISOR_KEY_FILE")
	bot.env["DEBVISOR_KEY"] = strings.TrimSpace(shown.out)
	if got := bot.must("whoami"); !strings.Contains(got.out+got.err, "limited to the permissions of the key's owner (bot)") {
		t.Errorf("whoami says %s%s", got.out, got.err)
	}
	if out := u.must("key list --owner bot").out; !strings.Contains(out, "ci") || strings.Contains(out, "theirs") {
		t.Errorf("the keys of bot:\n%s", out)
	}
	if got := bot.run(t, "network", "create", "lan", "--bridge", "br0"); got.status != statusForbidden {
		t.Errorf("an operator's key of a viewer makes a network: status %d: %s", got.status, got.err)
	}
	u.must("policy test " + write("deny.hcl", "case \"both\" {\n  key = \"ci\"\n  verb = \"create\"\n  kind = \"network\"\n  expect = \"deny\"\n}\n"))
	u.must("user set bot --role operator")
	u.must("policy test " + write("allow.hcl", "case \"both\" {\n  key = \"ci\"\n  verb = \"create\"\n  kind = \"network\"\n  expect = \"allow\"\n}\n"))
	bot.must("network create lan --bridge br0")
	if got := u.run(t, "user", "password", "bot", "--password-file", write("password", "canary tramway olive quartz")); got.status == statusDone || !strings.Contains(got.err, "service account") {
		t.Errorf("a service account gets a password: status %d: %s", got.status, got.err)
	}
	u.must("user set bot --disabled")
	if got := bot.run(t, "network", "list"); got.status == statusDone {
		t.Error("the key of an account that is disabled lists networks")
	}
	u.must("user delete bot --yes")
	if got := u.run(t, "key", "show", "ci"); got.status != statusNotFound {
		t.Errorf("the key of an account that is gone: status %d: %s", got.status, got.out)
	}
}
