// Package setplan turns the differences between a set of HCL files and the cluster into one apply request, and completes
// them with the cluster's plan for that request. The CLI uses it for files, and the server for apps.
package setplan

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

// Notes that Complete puts on deletions.
const (
	NoteTrashed = "goes to the trash"
	NoteLost    = "its data is deleted permanently"
)

// Deletion is the body of the operation "<kind>.delete".
type Deletion struct {
	Tenant   string `json:"tenant,omitzero"`
	Name     string `json:"name"`
	Modified uint64 `json:"modified"`
	Purge    bool   `json:"purge,omitzero"`
}

// Operations returns the request that makes the changes, each at the revision that was compared. It skips renames.
// With purge, deleted data bypasses the trash.
func Operations(differences []spec.Difference, purge bool) (api.Apply, error) {
	apply := api.Apply{Revisions: map[string]uint64{}}
	for _, d := range differences {
		if d.Action == spec.None || d.Action == spec.Rename {
			continue
		}
		var body any = d.After
		var revision uint64
		op := d.Kind + ".put"
		if d.Before != nil {
			revision = d.Before.Head().Modified
		}
		if d.Action == spec.Delete {
			head := d.Before.Head()
			op = d.Kind + ".delete"
			body = Deletion{Tenant: head.Tenant, Name: head.Name, Modified: revision, Purge: purge}
		}
		raw, err := json.Marshal(body)
		if err != nil {
			return api.Apply{}, fmt.Errorf("encode %s %s: %w", d.Kind, d.Key, err)
		}
		apply.Operations = append(apply.Operations, api.Operation{Op: op, Body: raw})
		apply.Revisions[d.Kind+"/"+d.Key] = revision
	}
	return apply, nil
}

// Complete returns the differences with what only the cluster's plan knows: the data that is deleted along with a change,
// whether it goes to the trash, and the MACs and addresses that the cluster chooses for existing VMs. The deletions that it
// adds have no Before, so the result is for display and not for Operations.
func Complete(differences []spec.Difference, plan *api.Plan) ([]spec.Difference, error) {
	out := slices.Clone(differences)
	for _, c := range plan.Changes {
		at := slices.IndexFunc(out, func(d spec.Difference) bool {
			return d.Kind == c.Kind && d.Key == c.Key && d.Action != spec.Rename
		})
		if c.Kind == api.KindVM && at >= 0 && out[at].Action == spec.Update && len(c.After) > 0 {
			var vm api.VM
			if err := json.Unmarshal(c.After, &vm); err != nil {
				return nil, fmt.Errorf("decode the plan of vm %s: %w", c.Key, err)
			}
			out[at].WithNICs(vm.NICs)
		}
		holdsData := c.Kind == api.KindVM || c.Kind == api.KindVolume || c.Kind == api.KindSnapshot || c.Kind == api.KindTrash
		if !holdsData || len(c.After) > 0 {
			continue
		}
		if at < 0 || out[at].Action != spec.Delete {
			at = len(out)
			out = append(out, spec.Difference{Action: spec.Delete, Kind: c.Kind, Key: c.Key})
		}
		switch {
		case slices.Contains(plan.Trashed, c.Kind+"/"+c.Key):
			out[at].Note = NoteTrashed
		case c.Kind == api.KindVolume || c.Kind == api.KindTrash:
			out[at].Note = NoteLost
		}
	}
	return out, nil
}
