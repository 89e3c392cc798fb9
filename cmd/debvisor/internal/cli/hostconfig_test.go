//go:build linux

package cli

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const siteConfig = `host_config "site" {
  packages = ["chrony"]
  sysctl   = { "vm.swappiness" = "10" }
  file "/etc/site.conf" {
    content  = "%s\n"
    mode     = "0644"
    validate = ["grep", "-q", "^pool", "%%s"]
    restart  = ["chrony.service"]
  }
  file "/etc/site.key" { content = secret("site/key") }
  rollout {
    canary = 1
    batch  = "25%%"
    check  = ["grep", "-qv", "broken", "etc/site.conf"]
  }
  drift = %q
}
`

func TestAHostConfigIsRolledOutAndBack(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	lines, _ := startDev(t, dir, 1, "--host-commands")
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	file := func(content, drift string) string {
		return " -f " + writeIn(t, t.TempDir(), "site.hcl", fmt.Sprintf(siteConfig, content, drift))
	}
	etc := filepath.Join(dir, "node1", "root", "etc")
	read := func(name string) string {
		raw, _ := os.ReadFile(filepath.Join(etc, name))
		return string(raw)
	}
	settles := func(exit int, conf, key string, status ...string) {
		t.Helper()
		u.exits(exit, "host-config status site --wait --timeout 2m -o wide", status...)
		if read("site.conf") != conf+"\n" || read("site.key") != key {
			t.Fatalf("the host has %q and %q, want %q and %q", read("site.conf"), read("site.key"), conf, key)
		}
	}
	u.must("secret put site/key --file " + writeIn(t, t.TempDir(), "key", "hidden-one"))
	u.says("plan"+file("pool a", "report"), "never downgrades", `secret("site/key")`)
	u.must("apply" + file("pool a", "report"))
	settles(statusDone, "pool a", "hidden-one", "complete: 1 of 1 nodes have version 1")
	u.says("apply"+file("pool a", "report"), "nothing to do")

	u.must("apply" + file("nonsense", "report"))
	settles(statusError, "pool a", "hidden-one", "rolled back", "validation", "is not complete")
	u.must("apply" + file("pool broken", "report"))
	settles(statusError, "pool a", "hidden-one", "rolled back", "the check failed")
	u.says("host-config list", "failing")
	for _, verb := range []string{"plan", "apply"} {
		u.says(verb+file("pool broken", "report"), "warning: failing now", "rolled back")
	}
	u.says("notifications list -o wide", "version 3 of host_config site failed on node1")
	u.says("host-config diff site --from 1", "file /etc/site.conf\n-pool a\n+pool broken")

	u.must("host-config pause site")
	u.must("apply" + file("pool b", "report"))
	u.says("host-config list", "running,paused")
	u.must("host-config promote site")
	settles(statusDone, "pool b", "hidden-one", "version 4")
	u.must("secret put site/key --file " + writeIn(t, t.TempDir(), "key", "hidden-two"))
	u.says("why host_config/site -o json", "the rollback began", "has a new value")
	u.must("host-config promote site")
	settles(statusDone, "pool b", "hidden-two", "version 5")
	u.must("host-config rollback site")
	settles(statusDone, "pool b", "hidden-one", "complete: 1 of 1 nodes have version 4")
	u.must("health host_config/site")
	u.says("apply"+file("pool b", "report"), "version 5 of host_config/site was rolled back")

	writeIn(t, etc, "site.conf", "edited")
	u.says("host-config drift site", "file /etc/site.conf has different content")
	for _, args := range []string{"host-config versions site", "host-config show site", "host-config diff site", "audit list --limit 1000",
		"history config_version/site.5", "history host_state/site.node1"} {
		if out := u.must(args + " -o json").out; len(out) < 100 || strings.Contains(out, "hidden-") {
			t.Errorf("%s shows nothing, or a secret: %s", args, out)
		}
	}
	u.must("apply" + file("pool b", "repair"))
	u.eventually("the drift is repaired", func() bool { return read("site.conf") == "pool b\n" })
	u.needsHostCommands(file("pool c", "report"))
	u.says("host-config delete site --plan", "stay on the nodes")
	u.must("host-config delete site --yes")
}

// needsHostCommands checks that every permission on the kinds is not enough to change hosts.
func (u *user) needsHostCommands(file string) {
	u.t.Helper()
	u.must("apply -f " + writeIn(u.t, u.t.TempDir(), "role.hcl", "role \"most\" {\n rule {\n verbs = [\"*\"]\n kinds = [\"*\"]\n }\n}\n"))
	var created struct{ Key string }
	decodeJSON(u.t, u.must("key create most --role most -o json"), &created)
	most := &user{t: u.t, env: maps.Clone(u.env)}
	delete(most.env, "DEBVISOR_KEY_FILE")
	most.env["DEBVISOR_KEY"] = created.Key
	for _, args := range []string{"apply" + file, "host-config promote site", "host-config rollback site --to 1",
		fmt.Sprint("revert host_config/site --to ", u.lastChange("config_version/site.1"))} {
		if got := most.run(u.t, strings.Fields(args)...); got.status != statusForbidden || !strings.Contains(got.err, "host_command") {
			u.t.Errorf("%s: status %d: %s", args, got.status, got.err)
		}
	}
	most.must("host-config pause site")
}
