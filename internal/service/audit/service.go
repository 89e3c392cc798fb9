package audit

import (
	"context"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// Repairer repairs the audit log of any node. The daemon implements it.
type Repairer interface {
	RepairAuditLog(ctx context.Context, node string, args api.AuditRepairArgs) (api.AuditRepair, error)
}

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{Losses: []service.LossRule{{Concerns: shortensRetention, Find: losses}}, Routes: []service.Route{
		service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/nodes/{name}/repair-audit-log",
			Body: api.AuditRepairArgs{}, Answer: api.AuditRepair{},
			Right:       authz.Right{Verb: authz.Update, Kind: api.KindNode, Scope: authz.ScopeCluster},
			Summary:     "Repair the audit log of a node, and acknowledge its damage",
			Description: "Only for cluster admins. The damaged file is kept, and the audit log records the request."}, repair),
	}}
}

type repairInput struct {
	Name string `path:"name" maxLength:"63" doc:"name of the node"`
}

func repair(r service.Request, in *repairInput) error {
	if !r.ClusterAdmin() {
		return api.Errorf(api.CodeForbidden, "only a cluster admin may repair an audit log").Do("ask an administrator")
	}
	var args api.AuditRepairArgs
	if err := r.Decode(&args); err != nil {
		return err
	}
	if fsm.Nodes.Get(r.ReadAvailable(), in.Name) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindNode, in.Name).Do("[[see: %s]]", cmdline.New("node list"))
	}
	repairer, ok := service.Backend[Repairer](r)
	if !ok {
		return api.Errorf(api.CodeUnavailable, "this server cannot repair audit logs")
	}
	reason := "repair of the audit log"
	if args.AcceptLoss {
		reason += ", accepting the loss of records"
	}
	r.Audit(reason)
	result, err := repairer.RepairAuditLog(r.Context(), in.Name, args)
	if err != nil {
		return err
	}
	return r.Answer(result)
}
