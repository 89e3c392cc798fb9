//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestThePlanOfAFileTestsItsAlertRules(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("metric add backlog 12")
	for body, dead := range map[string]bool{
		`expr = "debvisor_vms > 0"`:                               true,
		`expr = "rate(backlgo[5m]) > 0"`:                          true,
		`metric = "vm_cpu_percnt";anomaly = true`:                 true,
		`metric = "vm_cpu_percent";above = 1;nodes = { a = "b" }`: true,
		`metric = "vm_cpu_percent";above = 1`:                     false,
		`expr = "backlog:max > 1"`:                                false,
	} {
		file := writeIn(t, t.TempDir(), "r.hcl", strings.ReplaceAll(`alert_rule "r" {;`+body+";}", ";", "\n"))
		var plan struct{ Warnings, Backtests []string }
		decodeJSON(t, u.must("plan -o json -f "+file), &plan)
		if (len(plan.Warnings) > 0) != dead || (len(plan.Backtests) > 0) == dead {
			t.Errorf("%s: got %+v", body, plan)
		}
	}
	u.says("alert rule create r --metric debvisor_vms --above 0", api.PlanWarning)
}
