package dependents

import (
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/lib/reference"
	"github.com/debvisor/debvisor/internal/service"
)

// mention is an object that names others.
type mention struct {
	kind, key string
	names     reference.Names
}

// mentions indexes the state after a plan by the kind and the name that are mentioned. A kind is indexed when it is first needed.
type mentions map[string]map[string][]mention

// note warns of the objects that still name the object of a change.
func (m mentions) note(c service.Caller, plan *service.Plan, change *api.Change) {
	if change.Kind == api.KindVolume && fsm.Volumes.Get(plan.After, change.Key) != nil { // a restore has replaced it
		return
	}
	if m[change.Kind] == nil {
		m[change.Kind] = mentionsOf(plan.After, change.Kind)
	}
	target, _ := service.Sides[api.Meta](change)
	byKind := map[string][]string{}
	for _, one := range slices.Concat(m[change.Kind][target.Name], m[change.Kind][target.Tenant+"/"+target.Name]) {
		if one.names.Reach(target.Tenant) && c.Sees(one.kind, one.key) {
			byKind[one.kind] = append(byKind[one.kind], one.kind+" "+one.key)
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		plan.Add(plannote.Warning("dependents", "the name of %s %s stays in %s; %s", change.Kind, change.Key, List(byKind[kind]), effect(kind)).
			On(change.Kind, change.Key))
	}
}

func mentionsOf(view *fsm.View, target string) map[string][]mention {
	byName := map[string][]mention{}
	for _, table := range fsm.Tables() {
		if !slices.ContainsFunc(reference.Fields(table.Kind()), func(f reference.Field) bool { return f.MayName(target) }) {
			continue
		}
		for key := range table.After(view, "") {
			names := reference.NamesIn(table.Kind(), table.Object(view, key), target)
			for _, name := range names.List {
				byName[name] = append(byName[name], mention{table.Kind(), key, names})
			}
		}
	}
	return byName
}

// effect says what a name without an object means to the objects of a kind.
func effect(kind string) string {
	switch kind {
	case api.KindRotation, api.KindOnCallOverride:
		return "alerts still go to that person"
	case api.KindRecoveryPlan:
		return "check: debvisor replication status"
	}
	return "it refers to the name, not the object"
}
