package cli

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/service/vm/vmdefaults"
)

// usableStorage lists the pools or the backup stores that the tenant may use.
func (a *app) usableStorage(ctx context.Context, c *client.Client, kind string) ([]vmdefaults.StorageChoice, error) {
	var usable vmdefaults.UsableStorage
	_, err := c.Call(ctx, http.MethodGet, vmdefaults.StoragePath, url.Values{"tenant": {a.tenantName()}}, nil, &usable)
	if kind == api.KindPool {
		return usable.Pools, err
	}
	return usable.BackupStores, err
}

// listUsable shows the names of pools or backup stores to a user who may not list the objects. Otherwise it returns the refusal.
func (a *app) listUsable(ctx context.Context, c *client.Client, kind string, o client.ListOptions, refusal error) error {
	if kind != api.KindPool && kind != api.KindBackupStore || len(o.Labels) > 0 || o.Search != "" || o.At != 0 {
		return refusal
	}
	if id, err := c.WhoAmI(ctx); err == nil && a.tenant == "" && len(id.Tenants) > 0 {
		a.tenant = id.Tenants[0]
	}
	choices, err := a.usableStorage(ctx, c, kind)
	if err != nil {
		return refusal
	}
	if a.structured() {
		return a.emit(choices)
	}
	t := table{titles: []string{"NAME", "DEFAULT"}}
	for _, choice := range choices {
		t.rows = append(t.rows, []string{choice.Name, yesNo(choice.Default)})
	}
	a.printf("%s", t.render(a.limit()))
	return nil
}
