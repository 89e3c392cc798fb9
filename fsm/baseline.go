package fsm

import (
	"github.com/debvisor/debvisor/api"
)

// Baselines is the table of api.Baseline.
var Baselines = table[api.Baseline](api.KindBaseline)

// BaselineSubject is the VM, node or pool that a baseline may describe; nil: there is none.
// A custom metric is not replicated state, so its tenant stands for it.
func BaselineSubject(r Reader, kind, key string) api.Object {
	switch kind {
	case api.KindVM:
		return VMs.Object(r, key)
	case api.KindNode:
		return Nodes.Object(r, key)
	case api.KindPool:
		return Pools.Object(r, key)
	case api.BaselineKindMetric:
		if tenant, _ := api.SplitKey(key); r.ClusterVersion() >= VersionCustomBaselines {
			return Tenants.Object(r, tenant)
		}
	}
	return nil
}

// BaselineOf is the baseline of an object; nil: it has none. That of an earlier object with the same name does not count.
func BaselineOf(r Reader, kind, key string) *api.Baseline {
	b, o := Baselines.Get(r, api.BaselineName(kind, key)), BaselineSubject(r, kind, key)
	if b == nil || o == nil || b.ObjectID != o.Head().ID {
		return nil
	}
	return b
}

func putBaseline(tx *Tx, b api.Baseline) (*api.Baseline, *api.Error) {
	validate := b.Validate
	if tx.ClusterVersion() < VersionCustomBaselines {
		validate = b.ValidateBuiltIn
	}
	if err := validate(); err != nil {
		return nil, api.AsError(err)
	}
	o := BaselineSubject(tx, b.Kind, b.Object)
	if o == nil {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(b.Kind, api.CleanText(b.Object, api.TextLengthMax))
	}
	b.Meta, b.ObjectID = api.Meta{Name: api.BaselineName(b.Kind, b.Object)}, o.Head().ID
	if b.Kind == api.BaselineKindMetric && Baselines.Get(tx, b.Name) == nil && countCustomBaselines(tx) >= api.CustomBaselinesMax {
		return nil, api.Errorf(api.CodeLimit, "the cluster has its limit of %d baselines of custom metrics", api.CustomBaselinesMax).
			Do("delete one: debvisor baseline delete metric/NAME")
	}
	return Baselines.put(tx, b), nil
}

func countCustomBaselines(r Reader) (count int) {
	for b := range Baselines.All(r) {
		if b.Kind == api.BaselineKindMetric {
			count++
		}
	}
	return count
}

// ForgetBaseline deletes a baseline with its settings.
var ForgetBaseline = effect("baseline.forget", func(tx *Tx, in Named) *api.Error {
	if Baselines.Get(tx, in.Name) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindBaseline, api.CleanText(in.Name, api.TextLengthMax))
	}
	Baselines.delete(tx, in.Name)
	return nil
}).forUsers().from(VersionCustomBaselines)

// SetBaseline stores a baseline for a user.
var SetBaseline = transition("baseline.set", Baselines, putBaseline).forUsers().from(2)

// LearnedBaselines is the body of baseline.learn. Each item's Modified is the revision that it replaces.
type LearnedBaselines struct {
	Items []api.Baseline `json:"items,omitzero"`
}

// LearnBaselines stores baselines that were learned automatically, and deletes those whose object is gone.
var LearnBaselines = effect("baseline.learn", func(tx *Tx, in LearnedBaselines) *api.Error {
	for _, b := range in.Items {
		if Baselines.base.revision(tx, api.BaselineName(b.Kind, b.Object)) != b.Modified || BaselineSubject(tx, b.Kind, b.Object) == nil {
			continue
		}
		if _, err := putBaseline(tx, b); err != nil {
			return err
		}
	}
	for _, name := range OrphanBaselines(tx) {
		Baselines.delete(tx, name)
		parkedBaselines.delete(tx, name)
	}
	return nil
}).asDigest().from(2)

// OrphanBaselines lists the baselines whose object is gone.
func OrphanBaselines(r Reader) (names []string) {
	for b := range Baselines.All(r) {
		names = append(names, valueIf(BaselineOf(r, b.Kind, b.Object) == nil, b.Name)...)
	}
	return append(names, abandonedBaselines(r)...)
}
