package vmimport

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// planNotes warns of the secrets that cluster version 4 deletes with a VM, until an upgraded leader has protected them.
func planNotes(_ service.Caller, plan *service.Plan) error {
	purges := func(c api.Change) bool { return len(c.After) == 0 && (c.Kind == api.KindVM || c.Kind == api.KindTrash) }
	if plan.Before.ClusterVersion() >= fsm.Version5 || !slices.ContainsFunc(plan.Changes, purges) {
		return nil
	}
	for _, c := range plan.Changes {
		if c.Kind != api.KindSecret || len(c.After) > 0 {
			continue
		}
		tenant, name := api.SplitKey(c.Key)
		plan.Add(plannote.Warning("imported_secret",
			"secret %s is deleted too, and an export of its VM needs it[[; to keep it, first run: %s]]", name,
			cmdline.New("secret annotate %s --description kept", name).In(tenant)).On(api.KindSecret, c.Key))
	}
	return nil
}
