package terraform

import (
	"context"
	"maps"

	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
)

// statusType describes the values that the cluster assigns to an object.
func statusType(kind string) cty.Type {
	texts := cty.List(cty.String)
	types := map[string]cty.Type{"cluster_id": cty.String, "revision": cty.Number}
	maps.Copy(types, map[string]map[string]cty.Type{
		api.KindVM: {"lineage": texts, "state": cty.String, "node": cty.String, "addresses": texts, "macs": texts,
			"guest_addresses": texts, "volumes": cty.Map(cty.String)},
		api.KindVolume: {"lineage": texts},
		api.KindImage:  {"sha256": cty.String, "size_bytes": cty.Number},
		api.KindSecret: {"version": cty.Number},
	}[kind])
	return cty.Object(types)
}

// withStatus sets the computed attributes of a state. After an error, the result has those that identify the object.
func (r *request) withStatus(ctx context.Context, state values, stored api.Object) (values, error) {
	head := stored.Head()
	status := values{"cluster_id": cty.StringVal(r.cluster.id), "revision": cty.NumberUIntVal(head.Modified)}
	if state.text("id") == head.ID && status.within(state.status()) { // its disks are unchanged, and need not be read
		status["lineage"] = state.status().get("lineage")
	}
	err := r.completeStatus(ctx, status, stored)
	state = state.with("id", cty.StringVal(head.ID))
	state["status"] = cty.ObjectVal(status)
	return state, err
}

func (r *request) completeStatus(ctx context.Context, status values, stored api.Object) error {
	if r.holdsData() && status.get("lineage").IsNull() {
		lineage, err := r.lineage(ctx, stored)
		if err != nil {
			return err
		}
		status["lineage"] = textList(lineage)
	}
	switch o := stored.(type) {
	case *api.VM:
		return r.completeVMStatus(ctx, status, o)
	case *api.Image:
		status["sha256"] = cty.StringVal(o.SHA256)
		status["size_bytes"] = cty.NumberIntVal(o.SizeBytes)
	case *api.Secret:
		status["version"] = cty.NumberUIntVal(o.Version)
	}
	return nil
}
