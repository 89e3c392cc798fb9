package terraform

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/reference"
)

// A reference to a VM follows its ID. It loses the name of a deleted VM, and does not pass to a new VM with that name.

// splitVMs returns the names of the VMs that values refer to, and the other values.
func (r *resource) splitVMs(v values) (names []string, rest values) {
	rest = v
	for _, f := range reference.Fields(r.kind.Name) {
		if f.Kind == api.KindVM && rest != nil {
			rest = valuesOf(cutPath(cty.ObjectVal(rest), strings.Split(f.Path, "."), &names))
		}
	}
	return names, rest
}

// cutPath moves the texts at a path of attributes to names.
func cutPath(v cty.Value, path []string, names *[]string) cty.Value {
	if len(path) == 0 {
		*names = appendTexts(*names, v)
		return null
	}
	block := maps.Clone(valuesOf(v))
	if _, has := block[path[0]]; !has {
		return v
	}
	block[path[0]] = cutPath(block[path[0]], path[1:], names)
	return cty.ObjectVal(block)
}

// needsBinding reports whether an object must be saved again, because this run replaces one of its VMs or has replaced it.
func (r *request) needsBinding(ctx context.Context, config values) (bool, error) {
	wanted, _ := r.splitVMs(config)
	if len(wanted) == 0 || !config.named() || r.cluster == nil {
		return false, nil
	}
	for _, name := range wanted {
		if r.cluster.planned.replaces(api.KindVM, api.Key(config.text("tenant"), name)) {
			return true, nil
		}
	}
	if !r.cluster.deleted.Load() {
		return false, nil
	}
	f, err := r.cluster.get(ctx, r.kind.Name, r.key(config))
	if f.object == nil {
		return false, err
	}
	bound, _ := r.splitVMs(r.format(f.object))
	return slices.ContainsFunc(wanted, func(name string) bool { return !slices.Contains(bound, name) }), nil
}

// onlyFollowedVMs reports whether the deletions and renames of VMs explain how an object differs from its prior state.
func (r *request) onlyFollowedVMs(prior, planned, current values) bool {
	had, restBefore := r.splitVMs(prior)
	has, restNow := r.splitVMs(current)
	wanted, _ := r.splitVMs(planned)
	for _, name := range has {
		if !slices.Contains(had, name) && !slices.Contains(wanted, name) {
			return false
		}
	}
	for _, name := range had {
		dropped := !slices.Contains(has, name) && slices.Contains(wanted, name)
		if dropped && len(has) > 0 && !r.cluster.deleted.Load() {
			return false
		}
	}
	return restNow.within(restBefore)
}
