package owner

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// judges covers the kinds that suspend work without an owner.
func judges() map[string]service.Judge {
	all := map[string]service.Judge{}
	for _, kind := range []string{api.KindJob, api.KindBackupPolicy, api.KindRecoveryPlan, api.KindSecretHook, api.KindRunbook} {
		all[kind] = func(r *service.Report) { judgeOwners(r, kind) }
	}
	return all
}

func judgeOwners(r *service.Report, kind string) {
	if r.Authority == nil {
		return
	}
	table := tables()[kind]
	for key := range table.After(r.View, "") {
		o := table.Object(r.View, key)
		suspended := r.Authority.Services().Actor(kind).Unattended(o)
		owner := service.OwnerOf(r.Authority, r.View, kind, o)
		if suspended == "" || owner == nil {
			continue
		}
		c := r.Check(o.Head(), api.EventOwnerMissing).Repair(cmdline.TakeOwnership(kind, o.Head().Name))
		if owner.Problem != nil {
			c.Fail("%s %s: %s: %s", kind, key, api.AsError(owner.Problem).Message, suspended)
		} else {
			c.OK("%s %s acts for its owner %s", kind, key, owner.Name)
		}
	}
}
