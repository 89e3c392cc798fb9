package terraform

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/client/awayplan"
	"github.com/debvisor/debvisor/internal/lib/vmdisks"
)

// found is the result of looking for an object. The zero value means that it does not exist.
type found struct {
	object    api.Object
	newer     bool   // it has fields that this release does not know
	elsewhere string // why it is not in this cluster, although it was not deleted

	outdated []string // how the volumes of a VM differ from the disks in the state
}

// get reads an object by its key.
func (c *cluster) get(ctx context.Context, kindName, key string) (found, error) {
	if c == nil {
		return found{}, errUnconfigured
	}
	kind, _ := api.LookupKind(kindName)
	query := url.Values{}
	tenant, name := api.SplitKey(key)
	if name == "" || kind.TenantScope == (tenant == "") {
		return found{}, api.Errorf(api.CodeInvalid, "invalid name or tenant in %.80q", key).Allow("%s", kind.Key("TENANT", "NAME"))
	}
	if kind.TenantScope {
		query.Set("tenant", tenant)
	}
	var raw json.RawMessage
	_, err := withinRate(ctx, func() (client.Answer, error) {
		return c.client.Call(ctx, http.MethodGet, "/v1/"+kind.Plural+"/"+url.PathEscape(name), query, nil, &raw)
	})
	// A proxy, a node without this route and an unknown region also answer 404, but they do not name the object.
	if api.CodeOf(err) == api.CodeNotFound && api.AsError(err).Kind == kind.Name {
		return found{}, nil
	}
	if err != nil {
		return found{}, err
	}
	out := found{object: kind.New()}
	strict := json.NewDecoder(bytes.NewReader(raw))
	strict.DisallowUnknownFields()
	if strict.Decode(out.object) != nil {
		out.newer = true
		err = json.Unmarshal(raw, out.object)
	}
	if err != nil || out.object.Head().Name != name {
		return found{}, fmt.Errorf("the response is not %s %s; check that the address is a node of the cluster", kind.Name, key)
	}
	return out, nil
}

// find returns the object that a state means. A VM or volume is followed through a rename, a restore and a failover, and
// another one with its name is not taken for it. Other kinds are definitions, which are followed by name.
func (r *request) find(ctx context.Context, state values) (found, error) {
	f, err := r.follow(ctx, state)
	stored, isVM := f.object.(*api.VM)
	if err != nil || !isVM {
		return f, err
	}
	declared, err := r.parse(state)
	if err != nil {
		return f, err
	}
	present, err := r.presentDisks(ctx, stored)
	if err != nil {
		return f, err
	}
	f.object, f.outdated = vmdisks.Compare(declared.(*api.VM), stored, present)
	return f, nil
}

// presentDisks is vmdisks.Present. A disk whose volume the key may not read stays as it is.
func (r *request) presentDisks(ctx context.Context, vm *api.VM) (_ *api.VM, err error) {
	present := vmdisks.Present(vm, func(key string) *api.Volume {
		f, failure := r.cluster.get(ctx, api.KindVolume, key)
		err = cmp.Or(err, unlessHidden(failure))
		volume, _ := f.object.(*api.Volume)
		return volume
	})
	return present, err
}

func (r *request) follow(ctx context.Context, state values) (found, error) {
	named, err := r.cluster.get(ctx, r.kind.Name, r.key(state))
	if err != nil {
		return found{}, err
	}
	id := state.text("id")
	if named.object != nil && (id == "" || id == named.object.Head().ID) {
		return named, nil
	}
	if r.holdsData() {
		successor, err := r.findSuccessor(ctx, state, named)
		if err != nil || successor.object != nil {
			return successor, err
		}
	}
	reason, err := r.failedOver(ctx, state, false)
	if err != nil || reason != "" {
		return found{elsewhere: reason}, err
	}
	if r.inOtherCluster(state) {
		const reason = "it belongs to cluster %s, but the provider is connected to cluster %s"
		return found{elsewhere: fmt.Sprintf(reason, state.status().text("cluster_id"), r.cluster.id)}, nil
	}
	switch {
	case named.object == nil:
		return found{}, r.checkVisible(ctx, state)
	case r.holdsData():
		return found{}, nil
	}
	return named, nil
}

func (r *request) inOtherCluster(state values) bool {
	was := state.status().text("cluster_id")
	return was != "" && r.cluster.id != "" && was != r.cluster.id
}

// findSuccessor looks for a renamed VM, and then checks whether the object with the old name was restored from the state's.
func (r *request) findSuccessor(ctx context.Context, state values, named found) (found, error) {
	if id := state.text("id"); r.kind.Name == api.KindVM && id != "" {
		list, err := withinRate(ctx, func() (*client.List[api.VM], error) {
			return client.Resource[api.VM](r.cluster.client, api.KindVM).All(ctx, client.ListOptions{Tenant: state.text("tenant"), Search: id})
		})
		if err != nil {
			return found{}, fmt.Errorf("check whether it was renamed: %w", err)
		}
		for _, vm := range list.Items {
			if vm.ID == id {
				return r.cluster.get(ctx, api.KindVM, api.Key(vm.Tenant, vm.Name))
			}
		}
	}
	if named.object == nil {
		return found{}, nil
	}
	lineage, err := r.lineage(ctx, named.object)
	if err != nil {
		return found{}, err
	}
	continued := func(id cty.Value) bool { return slices.Contains(lineage, id.AsString()) }
	if slices.ContainsFunc(elementsOf(state.status().get("lineage")), continued) {
		return named, nil
	}
	return found{}, nil
}

// lineage identifies the data of a volume, or of a VM's writable disks. Unlike IDs, it survives a restore and a failover.
func (r *request) lineage(ctx context.Context, o api.Object) ([]string, error) {
	of := func(v *api.Volume) string { return cmp.Or(v.RestoredFrom, v.ID) }
	vm, isVM := o.(*api.VM)
	if !isVM {
		return []string{of(o.(*api.Volume))}, nil
	}
	var ids []string
	for _, disk := range vm.Disks {
		if disk.ReadOnly || disk.Volume == "" {
			continue
		}
		volume, err := r.cluster.get(ctx, api.KindVolume, api.Key(vm.Tenant, disk.Volume))
		if err := unlessHidden(err); err != nil {
			return nil, err
		}
		if volume.object != nil {
			ids = append(ids, of(volume.object.(*api.Volume)))
		}
	}
	return ids, nil
}

// failedOver says why a regional failover has taken an object away; empty: it has not. present says that the object's row is
// in this region, so that it is not the absent one of two objects with the same name.
func (r *request) failedOver(ctx context.Context, state values, present bool) (string, error) {
	declared, err := r.parse(state)
	if err != nil {
		return "", err
	}
	plans, err := withinRate(ctx, func() ([]awayplan.Plan, error) {
		return awayplan.Read(ctx, r.cluster.client, []spec.Object{{Kind: r.kind.Name, Key: r.key(state)}})
	})
	if err != nil {
		return "", err
	}
	clashes := func(c api.NameClash) bool { return c.Kind == r.kind.Name && c.Name == state.text("name") }
	for _, plan := range plans {
		if reason := plan.Prevents(spec.Difference{Action: spec.Update, Kind: r.kind.Name, Key: r.key(state), After: declared}); reason != "" {
			return reason, nil
		}
		if !present && slices.ContainsFunc(plan.Names.Clashes, clashes) {
			return "it belongs to recovery plan " + plan.Replication.Name + ", and another object has its name in this region", nil
		}
	}
	return "", nil
}

// checkVisible fails if "does not exist" may only mean that the caller has lost the permission to read the object.
func (r *request) checkVisible(ctx context.Context, state values) error {
	tenant, name := api.SplitKey(r.key(state))
	permission, err := withinRate(ctx, func() (*api.Permission, error) {
		return r.cluster.client.CanI(ctx, "read", r.kind.Name, tenant, name)
	})
	if err != nil || permission.Allowed && !r.nameIsTaken(ctx, state) {
		return err
	}
	return api.Errorf(api.CodeForbidden, "it was deleted, or you may not read it").
		Do("use a key that may read it; if it was deleted, run: tofu state rm ADDRESS")
}

// nameIsTaken reports whether a missing VM or volume could not be created again, because its name is in use. That is the case
// if a rule hides it by its labels, which a question about permissions does not consider.
func (r *request) nameIsTaken(ctx context.Context, state values) bool {
	if !r.holdsData() {
		return false
	}
	bare := values{} // without the attributes that could conflict with other objects
	for _, name := range []string{"name", "tenant", "labels", "cpus", "memory", "pool"} {
		bare[name] = state.get(name)
	}
	bare["size"] = cty.NumberIntVal(api.VolumeSizeMin)
	operations, err := r.operations(ctx, bare, nil)
	if err != nil {
		return false
	}
	_, err = r.cluster.plan(ctx, operations)
	return api.CodeOf(err) == api.CodeConflict && api.AsError(err).Kind == r.kind.Name && api.AsError(err).Key == r.key(state)
}

// findToChange is find for an update or a deletion.
func (r *request) findToChange(ctx context.Context, state values) (found, error) {
	f, err := r.find(ctx, state)
	if err != nil {
		return f, err
	}
	if f.object != nil {
		f.elsewhere, err = r.failedOver(ctx, state, true)
		if err != nil {
			return f, err
		}
	}
	if f.elsewhere != "" || f.object == nil {
		return f, nil
	}
	return f, r.refuseManaged(f.object)
}

func errElsewhere(f found) error {
	return api.Errorf(api.CodeConflict, "%s", f.elsewhere).
		Do("connect the provider to the cluster that has it; to stop managing it, run: tofu state rm ADDRESS")
}
