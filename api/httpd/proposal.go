package httpd

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// seesProposalObject is part of every decision about a proposal, because its steps show values of its object.
func (x *exchange) seesProposalObject(r *rules, name string) bool {
	view := x.s.cfg.Cluster.State().Read()
	p := fsm.Proposals.Get(view, name)
	if p == nil {
		return x.seesAllProposalObjects(r) // it may have a history
	}
	tenant, object := api.SplitKey(p.Object)
	q := x.question(authz.Read, p.Kind, tenant, object)
	q.Labels = p.Labels
	if o := fsm.ProposalObject(view, p); o != nil {
		q.Name = o.Head().Name
		q.Labels = o.Head().Labels
	}
	return p.Kind != api.KindProposal && x.judge(r, &q).Allowed
}

func (x *exchange) seesAllProposalObjects(r *rules) bool {
	for _, k := range api.Kinds() {
		q := x.question(authz.Read, k.Name, "", "")
		if k.Access&api.ViewersRead != 0 && len(api.StepVerbs(k.Name)) > 0 && !x.judge(r, &q).Allowed {
			return false
		}
	}
	return !caller{x}.HasDenyRules()
}

func hideApproverAddress(p *api.Proposal) {
	if p.RunAs != nil {
		p.RunAs.Address = ""
	}
}
