package vuln

import (
	"cmp"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func judgeNodes(r *service.Report) {
	if !hasFeed(r.View) {
		return
	}
	for node := range fsm.Nodes.All(r.View) {
		judge(r, api.KindNode, &node.Meta, true)
	}
}

func judgeVMs(r *service.Report) {
	if !hasFeed(r.View) {
		return
	}
	for vm := range r.VMs() {
		judge(r, api.KindVM, &vm.Meta, vm.On() && scansGuests(r.View, vm.Tenant))
	}
}

// judge omits an unknown score unless a daily scan is expected.
func judge(r *service.Report, kind string, object *api.Meta, expected bool) {
	if !expected && fsm.VulnSummaryOf(r.View, kind, object.ID) == nil {
		return
	}
	verdict := fsm.VulnVerdictOf(r.View, kind, object.ID, r.Now)
	if !expected && verdict.Score == nil {
		return
	}
	c := r.Check(object, api.EventVulnerable).Do("vuln show %s/%s", kind, object.Name)
	switch {
	case verdict.Score == nil:
		c.Unknown("the vulnerability score of %s %s is unknown: %s", kind, c.Key(), verdict.Reason)
	case verdict.Exceeds(verdict.Limit):
		c.Fail("%s %s has vulnerability score %g (%s); the limit is %g", kind, c.Key(), *verdict.Score,
			cmp.Or(verdict.Worst, "several findings"), verdict.Limit)
	default:
		c.OK("%s %s has vulnerability score %g; the limit is %g", kind, c.Key(), *verdict.Score, verdict.Limit)
	}
}
