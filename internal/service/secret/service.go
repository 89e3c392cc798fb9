package secret

import (
	"cmp"
	"context"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	judges := map[string]service.Judge{}
	for _, table := range fsm.Tables() {
		if readsFromStores(table) {
			judges[table.Kind()] = func(r *service.Report) { judgeValues(r, table.Kind()) }
		}
	}
	judges[api.KindSecret] = judgeRotations
	judges[api.KindVM] = func(r *service.Report) {
		judgeWithheld(r)
		judgeValues(r, api.KindVM)
	}
	judges[api.KindSecretHook] = func(r *service.Report) {
		judgeHooks(r)
		judgeValues(r, api.KindSecretHook)
	}
	return service.Service{
		PlanNotes:  planNotes,
		Routes:     routes(),
		Conditions: judges,
		Actors: map[string]service.Actor{
			api.KindSecretHook: {Targets: targets, Unattended: unattended},
		},
	}
}

func readsFromStores(table fsm.AnyTable) bool {
	return table.Kind() != api.KindAPIKey && table.Kind() != api.KindSecretStore &&
		slices.ContainsFunc(table.ReferenceFields(), func(r fsm.Reference) bool { return r.Kind == api.KindSecret })
}

// Backend is the daemon's part of the service.
type Backend interface {
	// CheckSecret reads a value from its store, and returns the zero value if that works. An error means that it could
	// not try.
	CheckSecret(ctx context.Context, key string) (service.SecretProblem, error)
	// CheckValues says which secret of a VM has a value that its start would refuse; empty: none.
	CheckValues(ctx context.Context, vm *api.VM) (string, error)
	TestStore(ctx context.Context, store string, in api.SecretStoreTestRequest) (api.SecretStoreTest, error)
}

// CheckVM returns an error unless the secrets that the start of a VM reads are available and valid. A guest that has booted
// starts without those that are invalid, deleted or withheld.
func CheckVM(ctx context.Context, backend Backend, view *fsm.View, vm *api.VM) error {
	booted := fsm.IgnoresSeedValues(view, vm)
	for _, use := range fsm.ExternalSecretsOf(vm) {
		problem, err := backend.CheckSecret(ctx, use.Key)
		if err != nil {
			return err
		}
		if problem.Reason != "" && (!booted || !problem.Deleted) {
			return api.Errorf(api.CodeConflict, "could not start again: secret %s is unavailable: %s",
				referenceOf(use), problem.Reason).On(api.KindVM, use.ObjectKey())
		}
	}
	if booted {
		return nil
	}
	problem, err := backend.CheckValues(ctx, vm)
	problem = cmp.Or(withheldFrom(view, vm), problem)
	if err != nil || problem == "" {
		return err
	}
	return api.Errorf(api.CodeConflict, "could not start again: %s", problem).On(api.KindVM, api.Key(vm.Tenant, vm.Name))
}

// referenceOf is STORE/PATH#FIELD.
func referenceOf(use fsm.SecretUse) string {
	_, reference := api.SplitKey(use.Key)
	return reference
}

func userOf(use fsm.SecretUse) string { return use.Kind + " " + service.ShortKey(use.Object) }
