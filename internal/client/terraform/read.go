package terraform

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/client/hiddenvalue"
	"github.com/debvisor/debvisor/internal/lib/confidential"
)

// read refreshes a state. It returns nil if the object was deleted.
func (r *request) read(ctx context.Context, prior values) (values, error) {
	f, err := r.find(ctx, prior)
	if err != nil {
		return nil, err
	}
	if f.elsewhere != "" {
		return r.keepAbsent(prior, f.elsewhere), nil
	}
	if f.object == nil {
		if r.holdsData() {
			r.diagnostics.warn(r.title(prior)+" was deleted outside Terraform",
				"Creating it again does not bring back its data. To keep the data, restore it before you apply.",
				fmt.Sprintf("See: debvisor trash list --tenant %s; debvisor backup list --tenant %[1]s", prior.text("tenant")))
		}
		return nil, nil
	}
	if f.object, err = r.resolveHidden(ctx, prior, f.object); err != nil {
		return nil, err
	}
	state, drifted, err := r.refreshed(ctx, prior, f.object)
	if err != nil {
		return nil, err
	}
	if drifted { // a failover stops the VMs that it takes away, and reverses their plan
		reason, err := r.failedOver(ctx, prior, true)
		if err != nil {
			return nil, err
		}
		if reason != "" {
			return r.keepAbsent(prior, reason), nil
		}
	}
	r.diagnostics.warn("A disk was resized or moved outside Terraform; update its configuration", f.outdated...)
	r.warnOfConditions(ctx, state)
	return r.withStatus(ctx, state, f.object)
}

// resolveHidden returns the stored object with those values that the key may not see and that are as declared.
func (r *request) resolveHidden(ctx context.Context, v values, stored api.Object) (api.Object, error) {
	if !confidential.Declared(r.kind.Name) || !v.known() {
		return stored, nil
	}
	declared, err := r.declared(ctx, v, stored)
	if err != nil {
		return nil, err
	}
	resolved, err := hiddenvalue.Resolve(ctx, r.cluster.client, r.kind, hiddenvalue.Pair{Declared: declared, Stored: stored})
	return cmp.Or(resolved[r.kind.Key(stored.Head().Tenant, stored.Head().Name)], stored), err
}

// keepAbsent keeps the state of an object that is in another cluster.
func (r *request) keepAbsent(prior values, reason string) values {
	r.diagnostics.warn("An object is in another cluster, and was not checked", r.title(prior)+": "+reason)
	if r.kind.Name != api.KindVM || prior.status() == nil {
		return prior
	}
	status := prior.status().with("state", cty.StringVal(api.StateUnknown))
	return prior.with("status", cty.ObjectVal(status))
}

// refreshed returns a state with the values that differ in the stored object, and whether there are any.
func (r *request) refreshed(ctx context.Context, prior values, stored api.Object) (values, bool, error) {
	declared, err := r.declared(ctx, prior, stored)
	if err != nil {
		return nil, false, err
	}
	d := r.diff(declared, stored)
	if d.Action == spec.None && declared.Head().Name == stored.Head().Name {
		return prior, false, nil
	}
	meant := r.withoutSensitive(r.format(d.After))
	actual := r.withoutSensitive(r.format(stored))
	state := maps.Clone(prior)
	for _, f := range r.fields {
		name := r.nameOf(f)
		state[name] = respell(f, prior.get(name), meant.get(name), actual.get(name))
	}
	return state, !state.within(prior), nil
}

// warnOfConditions reports the promises of an object that are not being kept, as debvisor plan does.
func (r *request) warnOfConditions(ctx context.Context, state values) {
	conditions, err := r.cluster.conditions.get(ctx, "", func() ([]api.Condition, error) {
		return r.cluster.client.Conditions(ctx, client.ConditionQuery{})
	})
	if err != nil {
		r.diagnostics.warn("The health of objects was not checked", explain("", err)...)
		return
	}
	key := r.key(state)
	var lines []string
	for _, c := range conditions {
		if c.State == api.ConditionFailing && c.Kind == r.kind.Name && c.Key() == key {
			lines = append(lines, c.Reason+"; next: "+c.Next)
		}
	}
	r.diagnostics.warn(r.title(state)+" is failing", lines...)
}

// readByName returns all values of an object.
func (r *request) readByName(ctx context.Context, named values) (values, api.Object, error) {
	f, err := r.cluster.get(ctx, r.kind.Name, r.key(named))
	if err != nil {
		return nil, nil, err
	}
	if f.object == nil {
		return nil, nil, api.Errorf(api.CodeNotFound, "it does not exist, or you may not read it")
	}
	if vm, ok := f.object.(*api.VM); ok {
		if f.object, err = r.presentDisks(ctx, vm); err != nil {
			return nil, nil, err
		}
	}
	state, err := r.withStatus(ctx, r.format(f.object).with("name", named.get("name")), f.object)
	return state, f.object, err
}

func (r *request) importObject(ctx context.Context, named values) (values, error) {
	state, stored, err := r.readByName(ctx, named)
	if err != nil {
		return nil, err
	}
	if vm, ok := stored.(*api.VM); ok {
		state = r.withoutAssigned(ctx, state, vm)
	}
	return state, r.refuseManaged(stored)
}
