package recovery

import (
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// PlanInput names a recovery plan.
type PlanInput struct {
	Name   string `path:"name" maxLength:"63" doc:"name of the recovery plan"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the recovery plan"`
}

type changeInput struct {
	service.WriteOptions
	PlanInput
}

func routes() []service.Route {
	const plan = "/v1/recovery_plans/{name}/"
	update := authz.Right{Verb: authz.Update, Kind: api.KindRecoveryPlan, Scope: authz.ScopeTenant}
	return []service.Route{
		service.Handle(service.Route{Method: http.MethodPost, Path: plan + "retry", Right: update, Change: true,
			Body: api.RetryFailoverArgs{}, Answer: api.Failover{}, Summary: "Start VMs that a failover has left waiting"}, retry),
		service.Handle(service.Route{Method: http.MethodPost, Path: plan + "end-test", Right: update, Change: true,
			Answer: api.Failover{}, Summary: "End a test failover, and delete its clones"}, endTest),
		service.Handle(service.Route{Method: http.MethodGet, Path: plan + "reserved", Answer: api.ReservedNames{},
			Right:   authz.Right{Verb: authz.Read, Kind: api.KindRecoveryPlan, Scope: authz.ScopeTenant},
			Summary: "List the VMs and volumes of a recovery plan that are in another region or wait for a failover"}, reserved),
	}
}

func readPlan(r service.Request, name string) (*fsm.View, fsm.PlanKey, error) {
	key := fsm.PlanKey{Plan: api.Key(r.Tenant(), name)}
	view, err := r.Read()
	if err != nil {
		return nil, key, err
	}
	if fsm.RecoveryPlans.Get(view, key.Plan) == nil {
		return nil, key, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindRecoveryPlan, key.Plan).
			Do("[[see: %s]]", cmdline.New("replication status"))
	}
	return view, key, nil
}

func retry(r service.Request, in *changeInput) error {
	var args api.RetryFailoverArgs
	if err := r.Decode(&args); err != nil {
		return err
	}
	if args.VMs != nil && len(args.VMs) == 0 {
		return api.Invalid("vms", "is empty").Allow("names; omit it for all waiting VMs")
	}
	return changeFailover(r, in, func(key fsm.PlanKey) fsm.Entry {
		return fsm.RetryFailover.Entry(fsm.FailoverRetry{PlanKey: key, RetryFailoverArgs: args})
	})
}

func endTest(r service.Request, in *changeInput) error {
	return changeFailover(r, in, fsm.EndTest.Entry)
}

// changeFailover commits an entry with the permissions of a failover, and answers with the failover.
func changeFailover(r service.Request, in *changeInput, entry func(fsm.PlanKey) fsm.Entry) error {
	view, key, err := readPlan(r, in.Name)
	if err != nil {
		return err
	}
	may := MayRun
	if in.Plan {
		may = MayPreview
	}
	if err := may(r, view, fsm.RecoveryPlans.Get(view, key.Plan)); err != nil {
		return err
	}
	return r.Change(in.WriteOptions, entry(key), func(out fsm.Outcome) error {
		view, err := r.Read()
		if err != nil {
			return err
		}
		return r.Answer(fsm.Failovers.Get(view, out.Key))
	})
}

func reserved(r service.Request, in *PlanInput) error {
	view, key, err := readPlan(r, in.Name)
	if err != nil {
		return err
	}
	return r.Answer(fsm.ReservedNames(view, fsm.Replications.Get(view, key.Plan)))
}
