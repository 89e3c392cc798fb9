package httpd

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
)

type fatesInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the VMs, or * for all; default: default"`
	VM     string `query:"vm" maxLength:"63" doc:"only this VM of the tenant"`

	Lost      string `query:"lost" maxLength:"4096" doc:"comma-separated nodes that fail together; lists only their VMs, in restart order"`
	Confirmed bool   `query:"confirmed" doc:"with lost: assume that an operator confirms that the nodes are powered off"`
}

// FateQuery says whose fate is asked for.
type FateQuery struct {
	Now       bool     // what was worked out a moment ago is not good enough
	VM        string   // key; those beside it may be told of as well; empty: of all
	Lost      []string // nodes that are lost together; none: each VM's own
	Confirmed bool     // that the machines of Lost are off
	Planned   bool     // the view is part of a plan, so no answer may be reused or remembered
}

// fatesList is what becomes of VMs.
type fatesList struct {
	Index uint64     `json:"index" doc:"index of the state that was simulated"`
	Items []api.Fate `json:"items"`
}

func (s *Server) registerFates() error {
	return handle(s, route{method: http.MethodGet, path: "/v1/fates", right: authz.Right{Verb: authz.List, Kind: api.KindVM, Scope: authz.ScopeTenant},
		answer: fatesList{}, summary: "Simulate failover: show whether each VM would survive the loss of its node",
		about: "By default, each VM is evaluated as if only its own node failed. Set lost to simulate the failure of specific nodes. " +
			"VMs that are off or not placed on a node are omitted."},
		func(x *exchange, in *fatesInput) error {
			view, err := x.barrier(ReadOptions{})
			if err != nil {
				return err
			}
			sel, err := x.selection(x.s.resources[api.KindVM], x.tenant, nil)
			if err != nil {
				return err
			}
			only := ""
			if in.VM != "" {
				only = api.Key(x.tenant, in.VM)
			}
			lost := slices.DeleteFunc(strings.Split(in.Lost, ","), func(n string) bool { return n == "" })
			all, err := s.cfg.Fates(view, FateQuery{VM: only, Lost: lost, Confirmed: in.Confirmed})
			if err != nil {
				return err
			}
			out := fatesList{Index: view.Index(), Items: []api.Fate{}}
			for _, f := range all {
				tenant, _ := api.SplitKey(f.VM)
				if (only == "" || f.VM == only) && (sel.tenant == "" || sel.tenant == tenant) && x.shows(sel, view, f.VM) {
					out.Items = append(out.Items, f)
				}
			}
			status, err := s.members(x.ctx())
			if err != nil {
				return err
			}
			withoutQuorum(out.Items, status.Members, lost)
			x.index(out.Index)
			return x.answer(http.StatusOK, out)
		})
}

// withoutQuorum corrects the fates of VMs whose loss of hosts would also cost the quorum. Empty lost: each loses its own host.
func withoutQuorum(fates []api.Fate, members []api.Member, lost []string) {
	for i, f := range fates {
		voters, left := 0, 0
		for _, m := range members {
			if m.Voter {
				voters++
			}
			if m.Voter && !m.Silent && m.Name != f.From && !slices.Contains(lost, m.Name) {
				left++
			}
		}
		if f.Survives && voters > 0 && left <= voters/2 {
			fates[i] = api.Fate{VM: f.VM, From: f.From,
				Reason: fmt.Sprintf("the cluster would lose quorum: only %d of %d voters would remain reachable", left, voters)}
		}
	}
}
