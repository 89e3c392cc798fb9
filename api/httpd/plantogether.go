package httpd

import (
	"cmp"
	"net/url"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// jointPlan collects what the routes of several requests have admitted.
type jointPlan struct {
	entries []fsm.Entry
	more    api.Plan
}

func (j *jointPlan) add(more *api.Plan, entries []fsm.Entry) {
	j.entries = append(j.entries, entries...)
	j.more.Placements = append(j.more.Placements, more.Placements...)
	j.more.NoteDetails = append(j.more.NoteDetails, more.NoteDetails...)
}

func cannotPlanTogether() error {
	return api.Invalid("requests", "has a request that cannot be planned together with others")
}

func (r serviceRequest) PlanTogether(calls []service.Call) (*api.Plan, error) {
	joint := &jointPlan{}
	tenant := ""
	for _, call := range calls {
		call.Query.Del("plan")
		before := len(joint.entries)
		x, err := caller{r.x}.serve(call, url.Values{"plan": {"true"}}, nil, joint)
		if err != nil {
			return nil, err
		}
		if len(joint.entries) == before {
			return nil, cannotPlanTogether()
		}
		if x.tenant != "" && tenant != "" && x.tenant != tenant { // an object of the cluster goes with any tenant
			return nil, api.Invalid("requests", "belong to different tenants")
		}
		tenant = cmp.Or(x.tenant, tenant)
		r.x.tenant = tenant
		if x.barred != nil {
			r.x.barred = x.barred
		}
	}
	return r.x.computePlan(&joint.more, joint.entries...)
}
