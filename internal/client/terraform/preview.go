package terraform

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
)

// previewChange shows the cluster's dry run of a creation or an update. stored is nil for a creation.
func (r *request) previewChange(ctx context.Context, config values, stored api.Object) error {
	change := &plannedChange{kind: r.kind.Name, key: r.key(config), config: config}
	change.needs = r.cluster.planned.neededBy(change)
	defer r.cluster.planned.add(change)
	if r.kind.Name == api.KindSecret {
		return checkSecret(config)
	}
	dropped, err := droppedDisks(config, stored)
	if err != nil {
		return err
	}
	title := r.title(config)
	summary := "Creating " + title
	if stored != nil {
		title = r.title(r.format(stored))
		summary = "Changing " + title
	}
	if !config.known() {
		r.diagnostics.warn(summary, dropped...)
		r.warnUnchecked(title)
		return nil
	}
	operations, err := r.operations(ctx, config, stored)
	if err != nil || len(operations) == 0 {
		return err
	}
	declared, err := r.declared(ctx, config, stored)
	if err != nil {
		return err
	}
	r.diagnostics.warn("Removing list items from "+title, removedItems(r.diff(declared, stored))...)
	lines, complete, err := r.dryRun(ctx, change.needs, operations)
	switch {
	case err == nil:
		change.operations = operations
		r.diagnostics.warn(summary, lines...)
	case !isRefusal(err):
		return err
	case !complete:
		r.diagnostics.warn(summary, dropped...)
		r.warnUnchecked(title)
	case api.CodeOf(err) == api.CodeForbidden || api.CodeOf(err) == api.CodeInvalid && stored != nil:
		return r.withAdvice(api.AsError(err), config, stored)
	case api.CodeOf(err) == api.CodeNotFound && stored == nil && api.AsError(err).Kind == r.kind.Name && api.AsError(err).Key == change.key:
		return api.Errorf(api.CodeForbidden, "you may not create it").Do("check its tenant, and your permissions with: debvisor whoami")
	default: // Terraform does not tell a provider about the rest of a run, which may create or free what is needed
		lines = slices.Concat(explain(r.kind.Name, err), []string{"The apply fails unless another change of this run resolves that."}, dropped)
		r.diagnostics.warn("The cluster would refuse "+r.title(config), lines...)
	}
	return nil
}

// warnUnchecked has one summary for all resources, so that Terraform prints it once.
func (r *request) warnUnchecked(title string) {
	r.diagnostics.warn("The cluster checks some changes only during the apply",
		title+" depends on values or objects that do not exist yet, so its warnings and cost are not shown.")
}

// withAdvice replaces next steps that do not fit a configuration.
func (r *resource) withAdvice(refusal *api.Error, config values, stored api.Object) error {
	switch {
	case r.holdsData() && strings.HasSuffix(refusal.Field, "size_bytes"):
		return refusal.Do("set size to at least the volume's current size")
	case r.kind.Name == api.KindVM && changesOrigin(refusal.Field, config, stored):
		return refusal.Do("restore the value to keep the data; to replace the VM and delete its disks, "+
			"set %s = true, or run: tofu taint ADDRESS", replaceOnImageChange)
	case refusal.Code == api.CodeInvalid && r.kind.Name == api.KindImage:
		return refusal.Do("to store other content, give the image a new name")
	}
	return refusal
}

// isRefusal reports whether the cluster has judged a change, as opposed to being unreachable.
func isRefusal(err error) bool {
	codes := []api.Code{api.CodeInvalid, api.CodeConflict, api.CodeNotFound, api.CodeForbidden, api.CodeLimit}
	return slices.Contains(codes, api.CodeOf(err)) && !rateLimited(err)
}

// dryRun describes what operations add to the changes that they need. complete says whether it could include all of those.
func (r *request) dryRun(ctx context.Context, needs []*plannedChange, operations []api.Operation) (_ []string, complete bool, _ error) {
	complete = true
	var first []api.Operation
	for _, c := range needs {
		first = append(first, c.operations...)
		complete = complete && c.operations != nil
	}
	before, err := r.cluster.plan(ctx, first)
	if isRefusal(err) {
		first = nil
		complete = false
	} else if err != nil {
		return nil, false, err
	}
	after, err := r.cluster.plan(ctx, slices.Concat(first, operations))
	if err != nil {
		return nil, complete && (len(first) == 0 || !appliedMeanwhile(r.cluster, needs)), err
	}
	r.previewed = after
	return describePlan(before, after), complete, nil
}

// appliedMeanwhile reports whether one of the changes is no longer pending. During an apply, Terraform plans each resource again.
func appliedMeanwhile(c *cluster, needs []*plannedChange) bool {
	return slices.ContainsFunc(needs, func(need *plannedChange) bool { return c.planned.config(need.kind, need.key) == nil })
}

func (c *cluster) plan(ctx context.Context, operations []api.Operation) (*api.Plan, error) {
	plan := &api.Plan{}
	if len(operations) == 0 {
		return plan, nil
	}
	_, err := withinRate(ctx, func() (*api.Applied, error) {
		return c.client.Apply(ctx, &api.Apply{Operations: operations}, client.AsPlan(plan))
	})
	return plan, err
}

// previewSettings shows how a new resource changes the cluster's settings, which Terraform takes for a creation.
func (r *request) previewSettings(ctx context.Context, config values, stored api.Object) error {
	declared, err := r.declared(ctx, config, stored)
	if err != nil {
		return err
	}
	var lines []string
	for _, field := range r.diff(declared, stored).Fields {
		lines = append(lines, spec.RenderField(r.kind.Name, spec.Update, field))
	}
	r.diagnostics.warn("This changes the cluster's current settings", lines...)
	return r.previewChange(ctx, config, stored)
}

// previewReplacement is for the creation of an object that exists. Terraform plans a replacement that the user has asked for
// in this way, and does not plan its deletion.
func (r *request) previewReplacement(ctx context.Context, config values, existing api.Object) error {
	r.cluster.planned.add(&plannedChange{kind: r.kind.Name, key: r.key(config), config: config, replaces: true})
	var invalid error // an invalid successor must not cost the existing object
	if r.kind.Name == api.KindSecret {
		invalid = checkSecret(config)
	} else if config.known() {
		_, invalid = r.operations(ctx, config, nil)
	}
	if invalid == nil && same(config.get(replaceOnImageChange), cty.True) {
		invalid = r.checkNewDisks(ctx, config)
	}
	if invalid != nil {
		return invalid
	}
	lines := []string{fmt.Sprintf("The apply fails unless this run deletes it first. To keep it, import it with the ID %q, "+
		"or add a moved block if you have renamed its resource.", r.key(config))}
	deleted, err := r.previewDeletion(ctx, existing)
	if len(deleted) > 0 {
		lines = slices.Concat(lines, []string{"", "If this run replaces it:"}, deleted)
	}
	r.diagnostics.warn(r.title(config)+" already exists", lines...)
	return unlessHidden(err)
}

// previewDeletion describes what a deletion takes along.
func (r *request) previewDeletion(ctx context.Context, stored api.Object) ([]string, error) {
	var plan api.Plan
	err := r.sendDeletion(ctx, stored, client.AsPlan(&plan))
	if err == nil {
		return describePlan(&api.Plan{}, &plan), nil
	}
	if !isRefusal(err) || api.CodeOf(err) == api.CodeForbidden {
		return nil, err
	}
	// Terraform deletes the objects that use it first, but a provider does not learn whether the run has all of them.
	r.diagnostics.warn("An object cannot be deleted yet",
		append(explain(r.kind.Name, err), "This is expected if the run also deletes the objects that use it.", detachFirst)...)
	switch r.kind.Name {
	case api.KindVolume:
		return []string{"Its data is deleted. It goes to the trash, unless that is turned off."}, nil
	case api.KindPool, api.KindTenant:
		return []string{"Its trash is purged, so the disks that this run deletes from it are deleted permanently. That needs " +
			acceptDataLoss + " = true in the provider block."}, nil
	}
	return droppedDisks(values{}, stored)
}
