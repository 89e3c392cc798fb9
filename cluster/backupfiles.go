package cluster

import (
	"context"
	"encoding/json"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// OwnBackupGrant opens a tenant's keys on this voter, for a request that the API has authorized. Other nodes cannot call it.
func (s *Server) OwnBackupGrant(_ context.Context, name, tenant string) (grant api.BackupGrant, err error) {
	view := s.state.Read()
	store, state := fsm.BackupStores.Get(view, name), fsm.BackupStoreStates.Get(view, name)
	if store == nil || state == nil || tenant == "" {
		return grant, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindBackupStore, name)
	}
	out, err := s.openBackupKeys(view, s.identity.Name, tenant, store, state)
	if err == nil {
		err = json.Unmarshal(out.Value, &grant)
	}
	return grant, err
}
