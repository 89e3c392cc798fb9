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
