//go:build linux

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestAnAdminOfATenantWorksFromTheCommandLine: it keeps the users and keys of its
// tenant, and sees no others.
func TestAnAdminOfATenantWorksFromTheCommandLine(t *testing.T) {
	t.Parallel()
	lines, _ := startDev(t, t.TempDir(), 1)
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	dir := t.TempDir()
	first, own := filepath.Join(dir, "first"), filepath.Join(dir, "own")
	for path, text := range map[string]string{first: "canary tramway olive quartz\n", own: "canary granite ferry lantern\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, line := range []string{"tenant create shop", "user create ada --role viewer", "user create grace --role admin --tenant-only shop", "user password grace --password-file " + first} {
		u.must(line)
	}
	grace := &user{t: t, env: map[string]string{"XDG_CONFIG_HOME": dir}}
	for name, value := range u.env {
		if name != "DEBVISOR_KEY" && name != "DEBVISOR_KEY_FILE" && name != "XDG_CONFIG_HOME" {
			grace.env[name] = value
		}
	}
	for _, line := range []string{"login grace --password-file " + first, "password --current-file " + first + " --password-file " + own,
		"user create kim --role developer --tenant-only shop", "user create shop-bot --service --role viewer --tenant-only shop",
		"key create shop-stats --owner shop-bot --role viewer", "can-i create user"} {
		grace.must(line)
	}
	if out := grace.must("user list").out; !strings.Contains(out, "kim") || !strings.Contains(out, "shop-bot") || strings.Contains(out, "ada") {
		t.Errorf("the users of shop:\n%s", out)
	}
	if out := grace.must("key list").out; !strings.Contains(out, "shop-stats") || strings.Contains(out, "admin") {
		t.Errorf("the keys of shop:\n%s", out)
	}
	if got := grace.run(t, "user", "create", "lee", "--role", "viewer"); got.status != statusForbidden {
		t.Errorf("a user of the whole cluster: status %d: %s", got.status, got.err)
	}
	if got := grace.run(t, "user", "show", "ada"); got.status != statusNotFound {
		t.Errorf("a user of elsewhere: status %d: %s", got.status, got.err)
	}
	grace.must("key delete shop-stats --yes")
	grace.must("user delete kim --yes")
}
