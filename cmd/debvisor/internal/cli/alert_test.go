//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// refuses checks the errors of command lines.
func (u *user) refuses(want map[string]string) {
	u.t.Helper()
	for line, text := range want {
		if r := u.run(u.t, strings.Fields(line)...); r.status == 0 || !strings.Contains(r.err, text) {
			u.t.Errorf("%s: want an error with %q, got %+v", line, text, r)
		}
	}
}

func TestAnAlertFiresAndIsAcknowledgedSilencedAndResolved(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.says("system config --evaluate-every 1s", "evaluate-every", "1s")
	u.says("alert rule list", "node-down", "built-in")
	u.must("alert receiver create hook --url https://127.0.0.1:1/hook")
	file := " -f " + writeIn(t, t.TempDir(), "alerts.hcl", `
		alert_rule "memory" {
			metric   = "node_memory_bytes"
			above    = 0
			for      = "1s"
			severity = "Critical"
		}
		alert_route "all" {
			to         = ["hook"]
			group_wait = "0s"
			escalate {
				after = "15m"
				to    = ["hook"]
			}
		}`)
	u.says("plan"+file, "alert_rule memory")
	u.must("apply" + file)
	u.says("apply"+file, "nothing to do")
	u.eventually("the alert fires", func() bool {
		return strings.Contains(u.must("alert list -o wide").out, "node node1: node_memory_bytes")
	})
	var firing []api.AlertStatus
	decodeJSON(t, u.must("alert list -l rule=memory,node=node1 -o json"), &firing)
	name := firing[0].Name
	u.says("alert ack "+name+" --comment mine", "acknowledged")
	u.says("alert show "+name, "acked", "mine")
	u.says("notifications list", "alert: node node1")
	u.says("events --kind alert --after 1 --limit 1", "memory-")
	u.must("alert silence " + name + " --for 1d")
	u.says("alert silence list", "node=node1,rule=memory")
	u.says("why alert/"+name, "muted by silence/quiet-")
	u.says("alert resolve "+name, "resolved")
	u.says("alert history -l rule=memory", "resolved")
	u.refuses(map[string]string{
		"alert test hook":                                                  "outbound_allow",
		"alert ack " + name:                                                "already resolved",
		"alert receiver delete hook --yes":                                 "alert_route all",
		"alert route create r --to nobody":                                 "nobody",
		"alert rule create r --expr sum(":                                  "is not PromQL",
		"alert rule create r --metric m":                                   "exactly one of --above",
		"alert rule create r --metric m --above NaN":                       "finite",
		"alert rule create r --metric m --above 1 --clear 2":               "clear",
		"alert receiver create r --type slack --url https://example.net/x": "--url-secret NAME",
		"alert silence a=b --for 0s":                                       "--for",
	})
}

func TestASilenceShowsTheNewNameOfItsVM(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("vm create web --memory 128MiB")
	u.must("alert silence vm=web")
	u.must("vm rename web shop")
	u.says("alert silence list", "default/shop")
}
