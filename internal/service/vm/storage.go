package vm

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/vm/vmdefaults"
)

type storageInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"name of the tenant; default: default"`
}

func storageRoute() service.Route {
	return service.Handle(service.Route{Method: http.MethodGet, Path: vmdefaults.StoragePath, Answer: vmdefaults.UsableStorage{},
		Right:       authz.Right{Verb: authz.List, Kind: api.KindVM, Scope: authz.ScopeTenant},
		Summary:     "List the pools and backup stores that a tenant may use",
		Description: "It has no locations, credentials or usage, so users who are limited to a tenant may read it."}, serveStorage)
}

func serveStorage(r service.Request, _ *storageInput) error {
	view := r.ReadAvailable()
	usable := vmdefaults.UsableStorage{Pools: []vmdefaults.StorageChoice{}, BackupStores: []vmdefaults.StorageChoice{}}
	preferred := cmp.Or(service.DefaultPool(r, view, r.Tenant()), fsm.DefaultPool)
	for pool := range fsm.Pools.All(view) {
		if service.Offered(r, view, r.Tenant(), api.KindPool, &pool.Meta) {
			choice := vmdefaults.StorageChoice{Name: pool.Name, Default: pool.Name == preferred, Shared: pool.SeenByAll()}
			usable.Pools = append(usable.Pools, choice)
		}
	}
	stores := slices.DeleteFunc(slices.Collect(fsm.BackupStores.All(view)), func(s *api.BackupStore) bool {
		return s.ForStandbys() || !service.Offered(r, view, r.Tenant(), api.KindBackupStore, &s.Meta)
	})
	preferred = defaultStore(r, view, stores)
	for _, store := range stores {
		usable.BackupStores = append(usable.BackupStores, vmdefaults.StorageChoice{Name: store.Name, Default: store.Name == preferred})
	}
	return r.Answer(usable)
}

// defaultStore is the store that all of the tenant's policies use, or the only one; empty if the user has to choose.
func defaultStore(r service.Request, view *fsm.View, stores []*api.BackupStore) string {
	regions := slices.Collect(fsm.Regions.All(view))
	policies := slices.Collect(fsm.BackupPolicies.Prefix(view, r.Tenant()+"/"))
	var private, used []string
	for _, store := range stores {
		if slices.ContainsFunc(regions, func(peer *api.Region) bool { return vmdefaults.ForPeer(store, peer) }) {
			continue
		}
		private = append(private, store.Name)
		if slices.ContainsFunc(policies, func(p *api.BackupPolicy) bool { return p.Store == store.Name && !p.Disabled }) {
			used = append(used, store.Name)
		}
	}
	switch {
	case len(used) == 1:
		return used[0]
	case len(private) == 1:
		return private[0]
	}
	return ""
}
