package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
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
	(&app{out: &out, now: time.Now}).printHealth(conditions, false)
	if strings.Count(out.String(), "FAILING") != 3 || strings.Contains(out.String(), "UNKNOWN") {
		t.Error(out.String())
	}
	if text := describe(api.Errorf(api.CodeNoLeader, "no leader").Do("retry")); !strings.Contains(text, "debvisor local") {
		t.Error(text)
	}
}
