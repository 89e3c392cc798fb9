package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/client/setplan"
)

// compare finds the differences between a set and the cluster.
func (p *proposal) compare(ctx context.Context, c *client.Client, set *spec.Set, have *inventory, prune bool) error {
	p.Outputs = set.Outputs
	if err := have.resolveHidden(ctx, c, set.Objects); err != nil {
		return err
	}
	if err := p.rename(ctx, c, set, have); err != nil {
		return err
	}
	if err := p.compareDisks(ctx, c, set.Objects, have); err != nil {
		return err
	}
	p.Differences = append(p.Differences, spec.Diff(set.Objects, have.current)...)
	if prune {
		p.Differences = append(p.Differences, spec.Prune(set.Name, set.Objects, have.list)...)
	}
	return nil
}

// rename plans the renames that moved blocks ask for, and changes the inventory to what it is after them.
func (p *proposal) rename(ctx context.Context, c *client.Client, set *spec.Set, have *inventory) error {
	renamings, err := set.Renamings(have.current)
	if err != nil || len(renamings) == 0 {
		return err
	}
	for _, r := range renamings {
		body, err := json.Marshal(struct {
			setplan.Deletion
			api.RenameArgs
		}{setplan.Deletion{Tenant: r.VM.Tenant, Name: r.VM.Name, Modified: r.VM.Modified}, r.RenameArgs})
		if err != nil {
			return err
		}
		p.apply.Operations = append(p.apply.Operations, api.Operation{Op: "vm.rename", Body: body})
		p.Differences = append(p.Differences, renameDifference(r))
	}
	var plan api.Plan
	if _, err := c.Apply(ctx, &p.apply, client.AsPlan(&plan)); err != nil {
		return err
	}
	changes := slices.DeleteFunc(plan.Changes, func(c api.Change) bool { return c.Kind != api.KindVM && c.Kind != api.KindVolume })
	for _, change := range changes {
		key := api.Key(headOf(change.Before).Tenant, headOf(change.Before).Name)
		p.renamed = append(p.renamed, change.Kind+"/"+key, change.Kind+"/"+change.Key)
		delete(have.at, change.Kind+"/"+key)
		have.list = slices.DeleteFunc(have.list, func(o spec.Object) bool { return o.Kind == change.Kind && o.Key == key })
	}
	for _, change := range changes {
		k, _ := api.LookupKind(change.Kind)
		if err := have.add(k, change.After); err != nil {
			return err
		}
		have.current(change.Kind, change.Key).Head().Modified = headOf(change.Before).Modified // as an apply expects it
	}
	return nil
}

func renameDifference(r *spec.Renaming) spec.Difference {
	d := spec.Difference{Action: spec.Rename, Kind: api.KindVM, Key: api.Key(r.VM.Tenant, r.VM.Name), Before: r.VM}
	add := func(field, from, to string) {
		if to != "" {
			d.Fields = append(d.Fields, api.FieldChange{Field: field, Before: []byte(strconv.Quote(from)), After: []byte(strconv.Quote(to))})
		}
	}
	add("name", r.VM.Name, r.To)
	for i, disk := range r.VM.Disks {
		add(fmt.Sprintf("disks[%d].name", i), disk.Name, r.Disks[disk.Name])
	}
	return d
}

// complete adds what only the cluster's plan knows.
func (p *proposal) complete(plan *api.Plan) error {
	differences, err := setplan.Complete(p.Differences, plan)
	if err != nil {
		return err
	}
	p.Differences = differences
	return nil
}

func headOf(row json.RawMessage) (m api.Meta) {
	_ = json.Unmarshal(row, &m) // the answer was decoded before
	return m
}
