package terraform

import (
	"context"
	"errors"
	"maps"

	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/lib/emptyfilter"
)

// replacedBy lists the attributes whose change needs a new object. It is nil for volumes, for VMs that do not ask for
// it, and for a name that is not known yet, which usually turns out to be the same. If not, Terraform stops the apply.
func (r *resource) replacedBy(prior, config values) []*tftypes.AttributePath {
	if rollsOutImage(prior, config) {
		return []*tftypes.AttributePath{tftypes.NewAttributePath().WithAttributeName("disk")}
	}
	if prior == nil || config == nil || r.holdsData() || !config.named() || r.key(prior) == r.key(config) {
		return nil
	}
	paths := []*tftypes.AttributePath{tftypes.NewAttributePath().WithAttributeName("name")}
	if r.kind.TenantScope {
		paths = append(paths, tftypes.NewAttributePath().WithAttributeName("tenant"))
	}
	return paths
}

func (r *request) planCreate(ctx context.Context, config values) (values, error) {
	config, err := r.withFileChecksum(config, nil)
	if err != nil {
		return nil, err
	}
	if err := r.checkConfig(config); err != nil {
		return nil, err
	}
	planned := config.with("id", cty.UnknownVal(cty.String))
	planned["status"] = cty.UnknownVal(r.status)
	if r.cluster == nil || !config.named() {
		r.warnUnchecked(r.title(config))
		return planned, nil
	}
	existing, err := r.cluster.get(ctx, r.kind.Name, r.key(config))
	if err != nil {
		return nil, err
	}
	if existing.object == nil {
		return planned, r.previewChange(ctx, config, nil)
	}
	if err := r.refuseManaged(existing.object); err != nil {
		return nil, err
	}
	if r.singleton() {
		return planned, r.previewSettings(ctx, config, existing.object)
	}
	return planned, r.previewReplacement(ctx, config, existing.object)
}

func (r *request) planUpdate(ctx context.Context, prior, config values) (values, error) {
	config, err := r.withFileChecksum(config, prior)
	if err != nil {
		return nil, err
	}
	rebind, err := r.needsBinding(ctx, config)
	if err != nil {
		return nil, err
	}
	if config.within(prior) && !rebind {
		return prior, nil
	}
	if err := r.checkConfig(config); err != nil {
		return nil, err
	}
	if err := r.refuseReplacement(prior, config); err != nil {
		return nil, err
	}
	f, err := r.findToChange(ctx, prior)
	if err != nil {
		return nil, err
	}
	if f.elsewhere != "" {
		return r.planAbsent(ctx, prior, config, f)
	}
	if f.object == nil {
		return nil, errStale
	}
	if f.object, err = r.resolveHidden(ctx, config, f.object); err != nil {
		return nil, err
	}
	planned := r.keepSpellings(ctx, prior, config, f.object)
	changes, err := r.changes(ctx, prior, config, f.object)
	if err != nil {
		return nil, err
	}
	if !changes && !rebind && planned.within(prior) {
		return prior, nil
	}
	planned["status"] = r.plannedStatus(prior, planned)
	if !config.named() {
		r.diagnostics.warn("The name or tenant of an object is not known yet",
			r.title(prior)+" is kept. If it would have to be replaced, the apply stops before that; then plan again.")
	}
	if !changes { // only the state is updated
		return planned, nil
	}
	if f.newer {
		return nil, errNewer
	}
	if r.kind.Name == api.KindSecret {
		return planned, r.previewSecretUpdate(ctx, prior, config, f.object)
	}
	err = r.previewChange(ctx, config, f.object)
	return keepAddresses(planned, f.object, r.previewed), err
}

// planAbsent accepts a configuration that still means what the state of an object in another cluster means.
func (r *request) planAbsent(ctx context.Context, prior, config values, f found) (values, error) {
	last, err := r.parse(prior)
	if err != nil {
		return nil, err
	}
	if !r.keepSpellings(ctx, prior, config, last).within(prior) {
		return nil, errElsewhere(f)
	}
	return prior, nil
}

// changes reports whether a configuration may change the stored object.
func (r *request) changes(ctx context.Context, prior, config values, stored api.Object) (bool, error) {
	if r.kind.Name == api.KindSecret {
		return r.changesSecret(ctx, prior, config, stored)
	}
	return !config.known() || !r.means(ctx, config, stored), nil
}

// keepSpellings returns the planned values. An attribute keeps its prior value if the configured one means the same, e.g.
// after an import. Terraform allows that only where there is a prior value.
func (r *request) keepSpellings(ctx context.Context, prior, config values, stored api.Object) values {
	planned := maps.Clone(prior)
	maps.Copy(planned, r.withoutSensitive(config))
	priorIsCurrent := r.means(ctx, prior, stored)
	for _, f := range r.fields {
		name := r.nameOf(f)
		was, wanted := prior.get(name), planned.get(name)
		mayKeep := priorIsCurrent && !was.IsNull() && wanted.IsWhollyKnown() && !hasSensitive(f)
		if !was.IsNull() && same(was, wanted) || mayKeep && r.means(ctx, prior.with(name, wanted), stored) {
			planned[name] = was
		}
	}
	// Two changes can each mean nothing alone, and something together.
	if config.known() && !r.sameMeaning(ctx, planned, r.withoutSensitive(config), stored) {
		maps.Copy(planned, r.withoutSensitive(config))
	}
	return planned
}

func (r *request) sameMeaning(ctx context.Context, a, b values, stored api.Object) bool {
	first, errFirst := r.declared(ctx, a, stored)
	second, errSecond := r.declared(ctx, b, stored)
	return errFirst == nil && errSecond == nil && r.diff(spec.Merge(first, stored), spec.Merge(second, stored)).Action == spec.None
}

// checkConfig finds the mistakes that the cluster would not see in an object that is otherwise unchanged.
func (r *request) checkConfig(config values) error {
	o, err := r.parse(config)
	if err != nil {
		return err
	}
	if empty := emptyfilter.Find(o); len(empty) > 0 {
		return emptyfilter.Refusal(empty[0].Field)
	}
	if r.refuseManaged(o) != nil {
		return api.Invalid("labels", "%s names the set of HCL files that manages an object", api.ManagedLabel).
			Do(`use another label, or the value "terraform"`)
	}
	return nil
}

// refuseReplacement refuses the changes that would need a new VM or volume.
func (r *resource) refuseReplacement(prior, config values) error {
	changed := func(name string) bool { return config.get(name).IsKnown() && !same(config.get(name), prior.get(name)) }
	for _, name := range []string{"tenant", "name"} {
		canChange := name == "name" && r.kind.Name == api.KindVM
		if r.holdsData() && changed(name) && !canChange {
			return api.Invalid(name, "cannot change from %q to %q without deleting the data", prior.text(name), config.text(name)).
				Do("restore the value, or declare a second %s and copy the data", r.kind.Name)
		}
	}
	return nil
}

func (r *request) planDelete(ctx context.Context, prior values) error {
	if r.singleton() {
		r.diagnostics.warn("The cluster keeps its settings", "They are only removed from the state.")
		return nil
	}
	f, err := r.findToChange(ctx, prior)
	switch {
	case err != nil:
		return err
	case f.elsewhere != "":
		return errElsewhere(f)
	case f.object == nil:
		return nil
	case same(r.format(f.object).get("protected"), cty.True): // before the run deletes the objects around it
		return errors.New("it is protected; apply protected = false first")
	}
	lines, err := r.previewDeletion(ctx, f.object)
	r.diagnostics.warn("Deleting "+r.title(prior), lines...)
	return err
}
