package cli

import (
	"context"
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/lib/vmdisks"
)

// volumeReader lists the volumes of each tenant once, to find the present size and pool of disks.
type volumeReader struct {
	client   *client.Client
	options  client.ReadOptions
	byTenant map[string]map[string]*api.Volume
}

func newVolumeReader(c *client.Client, o client.ReadOptions) *volumeReader {
	return &volumeReader{client: c, options: o, byTenant: map[string]map[string]*api.Volume{}}
}

// present is vmdisks.Present. A disk whose volume the caller may not list stays as it is.
func (r *volumeReader) present(ctx context.Context, vm *api.VM) (*api.VM, error) {
	if len(vm.Disks) > 0 && r.byTenant[vm.Tenant] == nil {
		o := client.ListOptions{ReadOptions: r.options, Tenant: vm.Tenant}
		list, err := client.Resource[api.Volume](r.client, api.KindVolume).All(ctx, o)
		if unlessUnreadable(err) != nil {
			return nil, fmt.Errorf("list volumes: %w", err)
		}
		volumes := map[string]*api.Volume{}
		for i := 0; err == nil && i < len(list.Items); i++ {
			volumes[api.Key(vm.Tenant, list.Items[i].Name)] = &list.Items[i]
		}
		r.byTenant[vm.Tenant] = volumes
	}
	return vmdisks.Present(vm, func(key string) *api.Volume { return r.byTenant[vm.Tenant][key] }), nil
}

// compareDisks updates the inventory with the volumes that were resized or moved, and warns where the files have not followed.
func (p *proposal) compareDisks(ctx context.Context, c *client.Client, desired []spec.Object, have *inventory) error {
	volumes := newVolumeReader(c, client.ReadOptions{})
	for _, o := range desired {
		stored, ok := have.current(o.Kind, o.Key).(*api.VM)
		if !ok {
			continue
		}
		present, err := volumes.present(ctx, stored)
		if err != nil {
			return err
		}
		baseline, outdated := vmdisks.Compare(o.Value.(*api.VM), stored, present)
		have.at[o.Kind+"/"+o.Key] = baseline
		for _, text := range outdated {
			p.addNotes(plannote.Warning("disk_outdated", "%s; apply leaves it so: update %s", text, o.At).On(o.Kind, o.Key))
		}
	}
	return nil
}
