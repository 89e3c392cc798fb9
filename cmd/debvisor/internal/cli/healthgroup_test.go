package cli

import (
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
	if got := causesOf(all).root(&all[2]); got != &all[1] {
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
	for i, want := range []int{0, 0, 2, 3} {
		if got := causesOf(all).root(&all[i]); got != &all[want] {
			t.Errorf("%+v is listed below %+v", all[i], got)
		}
	}
}
