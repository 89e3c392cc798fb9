package health

import (
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestAVMIsListedBelowTheDeviceThatItDependsOn(t *testing.T) {
	t.Parallel()
	failing := func(kind, name, device, cause string) api.Condition {
		return api.Condition{Kind: kind, Name: name, Code: api.EventDiskFailing, State: api.ConditionFailing, CausedBy: cause,
			Labels: map[string]string{"device": device}}
	}
	all := []api.Condition{failing(api.KindNode, "node1", "sda", ""), failing(api.KindNode, "node1", "sdb", ""),
		failing(api.KindVM, "db", "sdb", "node/node1")}
	if got := Arrange(all)[2].Cause; got == nil || *got != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestANodeThatIsSlowToReportIsOneEntry(t *testing.T) {
	t.Parallel()
	unknown := func(node, code string) api.Condition {
		return api.Condition{Kind: api.KindNode, Name: node, Code: code, State: api.ConditionUnknown, CausedBy: "node/" + node}
	}
	all := []api.Condition{unknown("node1", api.EventWritesFailing), unknown("node1", api.EventClockWrong),
		unknown("node2", api.EventClockWrong),
		{Kind: api.KindVM, Name: "db", Code: api.EventVMDown, State: api.ConditionFailing, CausedBy: "node/node1"}}
	expect(t, all, "vm_down db", "writes_failing node1", "clock_wrong node2", "clock_wrong node1 < node1")
}

func TestTheMostSeriousCauseComesFirst(t *testing.T) {
	t.Parallel()
	failing := func(kind, name, code, cause string) api.Condition {
		return api.Condition{Kind: kind, Name: name, Code: code, State: api.ConditionFailing, CausedBy: cause,
			Severity: api.LookupConditionCode(code).Severity}
	}
	expect(t, []api.Condition{
		failing(api.KindTenant, "shop", api.EventQuotaExceeded, ""),
		failing(api.KindBudget, "q1", api.EventBudgetReached, ""),
		failing(api.KindVM, "web", api.EventBackupFailed, "backup_store/nas"),
		failing(api.KindBackupStore, "nas", api.EventBackupFailed, ""),
		failing(api.KindNode, "node3", api.EventNodeUnhealthy, ""),
		failing(api.KindNode, "node2", api.EventNodeUnhealthy, ""),
		failing(api.KindVM, "db", api.EventFirewallUnavailable, "node/node2"),
		failing(api.KindPool, "gone", api.EventPoolFull, "node/unlisted"),
	}, "node_unhealthy node2", "pool_full gone", "node_unhealthy node3", "backup_failed nas", "budget_reached q1", "quota_exceeded shop",
		"firewall_unavailable db < node2", "backup_failed web < nas")
}

// expect compares the arranged list with lines of the form CODE NAME < NAME-OF-THE-CAUSE.
func expect(t *testing.T, all []api.Condition, want ...string) {
	t.Helper()
	var got []string
	sorted := Arrange(all)
	for _, c := range sorted {
		line := c.Code + " " + c.Name
		if c.Cause != nil {
			line += " < " + sorted[*c.Cause].Name
		}
		got = append(got, line)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
