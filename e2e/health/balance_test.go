package health_test

import (
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/internal/service"
)

func balancePromises() []promise {
	reports := func(r service.BalanceReport) func(*world) {
		return func(w *world) { w.hosts[w.leader].Balance = &r }
	}
	repair := reports(service.BalanceReport{})
	return []promise{{kind: authz.KindCluster, name: "here", code: api.EventBalancingBlocked,
		setUp: func(w *world) {
			w.call("root", http.MethodPatch, "/v1/config/cluster", `{"balance":"auto"}`)
			repair(w)
		},
		faults: []fault{
			{"no metrics", reports(service.BalanceReport{Unmeasured: "node2"}), byHand("Repair node node2", repair)},
			{"no move", reports(service.BalanceReport{Overloaded: "node2"}), byHand("VMs of node node2", repair)},
		}}}
}
