//go:build linux

package cli

import (
	"strings"
	"testing"
)

func TestAPluginIsDeclaredGuardedAndExplained(t *testing.T) {
	t.Parallel()
	u, dir, sum := userOfDev(t, t.TempDir()), t.TempDir(), strings.Repeat("A", 64)
	u.says("plugin files", "no files")
	u.says("plugin enable p --plan --sha256 "+sum, "+ plugin p")
	u.must("secret put ops/token --file " + writeIn(t, dir, "value", "canary linden"))
	file := " -f " + writeIn(t, dir, "plugin.hcl", `plugin "p" {
		enabled  = true
		sha256   = ["`+sum+`"]
		settings = { api_url = "x", empty = "", token = secret("ops/token") }
	}`)
	u.must("apply" + file)
	u.says("apply"+file, "nothing to do")
	u.must("job schedule j --plugin p --action stop")
	u.must("alert receiver create r --plugin p")
	u.exits(statusError, "plugin test p -o json", "install the plugin on this node", "failed its test")
	u.refuses(map[string]string{
		"plugin enable q":                                     "needs --sha256",
		"plugin enable q --sha256 abc":                        "64 hexadecimal",
		"plugin enable p --set a-b=c":                         "distinct names",
		"plugin enable p --set-secret a=none":                 "none",
		"plugin enable p --collect-every 9s":                  "10s",
		"plugin delete p":                                     "is used by",
		"secret delete ops/token":                             "is used by plugin",
		"job schedule k --plugin none --action a":             "none",
		"alert receiver create s --plugin p --user ada":       "do not apply",
		"alert receiver create s --plugin p --type pagerduty": "only for type plugin",
		"job execute j --wait":                                "install",
		"alert test r":                                        "install",
	})
	u.says("plugin list", "1 failed")
	u.says("why plugin/p", "failed on node1")
	operator := u.withKeyOfRole("operator")
	u.says("plugin show p", "api_url=x")
	operator.says("plugin show p", "install", "api_url=(not shown)")
	operator.refuses(map[string]string{"plugin disable p": "update", "plugin reload p": "update", "plugin test p": "update",
		"job schedule k --plugin p --action a": "execute", "job execute j": "execute"})
	u.must("plugin disable p")
	u.refuses(map[string]string{"job execute j --wait": "disabled", "plugin reload p": "disabled", "plugin test p": "disabled"})
}
