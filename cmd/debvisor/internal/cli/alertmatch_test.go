//go:build linux

package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestMatchersOfRoutesAndSilences(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("alert receiver create hook --plugin " + u.absentPlugin())
	has := func(pairs int, matchers ...string) {
		t.Helper()
		var r api.AlertRoute
		decodeJSON(t, u.must("alert route show r -o json"), &r)
		if len(r.Match) != pairs || !slices.Equal(r.Matchers, matchers) {
			t.Errorf("got %q and %q", r.Match, r.Matchers)
		}
	}
	u.run(t, "alert", "route", "create", "r", "--to", "hook", "--match", "a=b,vm=~x{1,2},env in (a,b)", "--match", `"c=d,e"`)
	has(2, "vm=~x{1,2}", "env in (a,b)")
	u.must("alert route set r --match severity!=info")
	u.must("alert route set r --repeat 1h")
	has(0, "severity!=info")
	u.must("alert route set r --match a=b")
	has(1)
	for match, dead := range map[string]bool{
		"severity=Critical": true, "severity!=Info": true, "severity=~crit": true, "severity!~.+": true, "rule=node_down": true,
		"event=node-down": true, "vm=default/web": true, "a=b,a!=b": true, "rule=node-down,severity=info": true,
		"severity=info": false, "rule=~pool-.*,severity!=info": false, "event!~.+": false, "vm=later": false,
	} {
		if got := u.must("alert route set r --match " + match); strings.Contains(got.err, api.EventRouteMisconfigured) != dead {
			t.Errorf("%s: got %+v", match, got)
		}
	}
	u.says("alert route create s --to hook --match severity=Critical", api.PlanWarning)
	u.says("alert silence vm!~web", api.PlanWarning)
	u.failsWith(statusError, "alert route set r --match Env!=a", "Env")
	apply := func(matchers string) string {
		return "apply -f " + writeIn(t, t.TempDir(), "r.hcl", "alert_route \"f\" {\nto = [\"hook\"]\nmatchers = "+matchers+"\n}")
	}
	u.failsWith(statusError, apply("[]"), "matchers")
	u.says(apply(`["rule in (node-down, typo)"]`), api.PlanWarning)
	u.says(apply(`["rule in (node-down, typo)"]`), "nothing to do")
	quiet := writeIn(t, t.TempDir(), "s.hcl", "silence \"s\" {\nend = \"2190-01-01T00:00:00Z\"\nmatchers = [\"a=~b\"]\n}")
	u.must("apply -f " + quiet)
	u.says("apply -f "+quiet, "nothing to do")
	u.says("alert silence show s -o json", `"match": {}`)

	u.failsWith(statusUnavailable, "alert test hook", "pager")
	u.says("alert list", "receiver hook")
}

// absentPlugin enables a plugin without a program, so that every message to it fails.
func (u *user) absentPlugin() string {
	u.must("plugin enable pager --sha256 " + strings.Repeat("a", 64))
	return "pager"
}

func TestMatchersObeyTheDenyRulesOfAnOwner(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	ada := u.deniedProd(`"*"`, `"node"`)
	u.must("node label node1 env=prod")
	if got := ada.run(t, "alert", "silence", "node in (other, node1)"); !strings.Contains(got.err, "permission") {
		t.Errorf("a list reaches a denied node: %+v", got)
	}
	ada.must("alert silence node=~node.*")
	u.must("system config --evaluate-every 1s")
	u.must(`alert rule create roots --expr label_replace(vector(1),"node","node1","","")`)
	var firing []api.AlertStatus
	fires := func() bool {
		decodeJSON(t, u.must("alert list -l rule=roots -o json"), &firing)
		return len(firing) > 0
	}
	u.eventually("the rule fires", fires)
	if firing[0].MutedBy != "" {
		t.Error("a regular expression mutes a denied node")
	}
	ada.failsWith(statusForbidden, "alert silence node!=other", "permission")
	ada.must("alert silence node!=node1")
	u.must("alert silence node=~node.*")
	if !fires() || firing[0].MutedBy == "" {
		t.Errorf("the administrator's silence mutes nothing: %+v", firing)
	}
}
