package service_test

import (
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service"
)

func TestAJudgeThatPanicsLeavesAnUnknownConditionAndHidesNoOther(t *testing.T) {
	t.Parallel()
	web := &api.Meta{Tenant: api.DefaultTenant, Name: "web"}
	list := service.List{
		{Conditions: map[string]service.Judge{api.KindVM: func(*service.Report) { panic("bug") }}},
		{Conditions: map[string]service.Judge{api.KindVM: func(r *service.Report) { r.Check(web, api.EventVMDown).Fail("down") }}},
	}
	for _, key := range []string{"", "default/web"} {
		e := &service.Evidence{View: fsm.New().Read(), Panics: panics.New(hclog.NewNullLogger())}
		got := list.ConditionsOf(e, api.KindVM, key)
		if len(got) != 2 || e.Panics.Report().Count != 1 {
			t.Fatalf("%q: got %d conditions, and %+v", key, len(got), e.Panics.Report())
		}
		if got[0].Code != api.EventVMDown || got[1].State != api.ConditionUnknown || !got[1].Incomplete {
			t.Errorf("%q: got %+v and %+v", key, got[0], got[1])
		}
	}
}
