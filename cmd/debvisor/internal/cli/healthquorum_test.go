package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/health"
)

func TestALostQuorumIsNotBuriedByItsConsequences(t *testing.T) {
	t.Parallel()
	conditions := []api.Condition{{Kind: "cluster", Name: "here", Code: api.EventQuorumLost, State: api.ConditionFailing},
		{Kind: api.KindPool, Name: "local", Code: api.EventPoolFull, State: api.ConditionFailing}}
	for i := range 5 {
		name := fmt.Sprint("n", i)
		conditions = append(conditions,
			api.Condition{Kind: api.KindTenant, Name: name, Code: api.EventQuorumLost, State: api.ConditionFailing, CausedBy: "cluster/here"},
			api.Condition{Kind: api.KindVM, Name: name, Code: api.EventVMDown, State: api.ConditionFailing, CausedBy: "cluster/here"},
			api.Condition{Kind: api.KindNode, Name: name, Code: api.EventClockWrong, State: api.ConditionUnknown, CausedBy: "node/" + name})
	}
	var out strings.Builder
	(&app{out: &out, now: time.Now}).printHealth(health.Arrange(conditions), false)
	if strings.Count(out.String(), "FAILING") != 2 || strings.Contains(out.String(), "UNKNOWN") {
		t.Error(out.String())
	}
	if text := describe(api.Errorf(api.CodeNoLeader, "no leader").Do("retry")); !strings.Contains(text, "debvisor local") {
		t.Error(text)
	}
}

func TestHealthHasOneEntryForEachCause(t *testing.T) {
	t.Parallel()
	failing := func(kind, tenant, name, code, cause string) api.Condition {
		return api.Condition{Kind: kind, Tenant: tenant, Name: name, Code: code, State: api.ConditionFailing, CausedBy: cause,
			Severity: api.LookupConditionCode(code).Severity}
	}
	vm := failing(api.KindVM, "shop", "db", api.EventVMDown, "node/n3")
	vm.Next = "debvisor vm recover db"
	vm.Advice = api.Advice{Manual: "Power the node off.", Command: vm.Next}
	conditions := []api.Condition{
		failing(api.KindNode, "", "n3", api.EventCertificateExpiring, ""),
		failing(api.KindNode, "", "n3", api.EventNodeDown, ""),
		vm,
		failing(api.KindApp, "shop", "orders", api.EventAppFailing, "vm/shop/db"),
		failing(api.KindVM, "shop", "web", api.EventVMDown, "node/hidden"),
		failing(api.KindPool, "", "a", api.EventPoolFull, "pool/b"),
		failing(api.KindPool, "", "b", api.EventPoolFull, "pool/a"),
	}
	var out strings.Builder
	(&app{out: &out, now: time.Now}).printHealth(health.Arrange(conditions), false)
	entries := strings.Split(strings.TrimSpace(out.String()), "\n\n")
	if len(entries) != 5 {
		t.Fatalf("want the certificate, the node, the VM with a hidden cause and both pools, got:\n%s", &out)
	}
	for _, want := range []string{api.EventNodeDown, api.EventVMDown, api.EventAppFailing, vm.Advice.Manual, vm.Next} {
		if !strings.Contains(entries[0], want) {
			t.Errorf("want %q, got:\n%s", want, entries[0])
		}
	}
}
