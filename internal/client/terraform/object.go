package terraform

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/input"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/lib/emptyfilter"
)

// ownLabels are the values of the managed-by label that people give to Terraform's objects. Any other names a set of HCL files.
var ownLabels = []string{"", "terraform", "opentofu", "tofu"}

// withDefaults adds the provider's tenant and the name of a singleton to a configuration, and removes what is computed.
func (r *request) withDefaults(config values) values {
	if config == nil {
		return nil
	}
	config = maps.Clone(config)
	delete(config, "id")
	delete(config, "status")
	if r.singleton() && config.get("name").IsNull() {
		config["name"] = cty.StringVal(api.ConfigName)
	}
	if r.kind.TenantScope && config.get("tenant").IsNull() {
		config["tenant"] = cty.UnknownVal(cty.String)
		if r.cluster != nil {
			config["tenant"] = cty.StringVal(r.cluster.tenant)
		}
	}
	return config
}

// key is the key of the object in the cluster.
func (r *resource) key(v values) string {
	name := v.text("name")
	if r.kind.Name == api.KindSecret {
		name = api.SecretName(name)
	}
	return r.kind.Key(v.text("tenant"), name)
}

// parse returns the object that values declare on their own. Unknown values count as omitted.
func (r *resource) parse(v values) (api.Object, error) {
	if r.kind.Name == api.KindSecret {
		return parseSecret(v), nil
	}
	declared := values{}
	for _, f := range r.fields {
		declared[f.Name] = v.get(r.nameOf(f))
	}
	return spec.FromValue(r.kind.Name, cty.ObjectVal(declared))
}

// format is the reverse of parse. The result includes sensitive values.
func (r *resource) format(o api.Object) values {
	if secret, ok := o.(*api.Secret); ok {
		return formatSecret(secret)
	}
	out := values{}
	for name, v := range valuesOf(spec.ToValue(r.kind.Name, o)) {
		out[AttributeName(r.kind.Name, name)] = v
	}
	return out
}

// declared returns the object that values mean, given the stored one, which may be nil.
func (r *request) declared(ctx context.Context, v values, stored api.Object) (api.Object, error) {
	if stored != nil && slices.ContainsFunc(r.fields, func(f spec.ValueField) bool { return hasSensitive(f) && !v.get(f.Name).IsNull() }) {
		v = r.withSensitive(v, r.format(stored))
	}
	o, err := r.parse(v)
	if err != nil {
		return nil, err
	}
	emptyfilter.Omit(o)
	if r.singleton() && stored != nil {
		return spec.KeepOmitted(o, stored, r.namedFields(v)), nil
	}
	if record, ok := o.(*api.DNSRecord); ok && strings.HasSuffix(record.Host, ".") {
		return o, r.resolveHost(ctx, record)
	}
	if secret, ok := stored.(*api.Secret); ok {
		keepSecret(o.(*api.Secret), secret)
	}
	return o, nil
}

// namedFields lists the fields of JSON that values set.
func (r *resource) namedFields(v values) (named []string) {
	for _, f := range r.fields {
		if !v.get(r.nameOf(f)).IsNull() {
			named = append(named, f.JSON)
		}
	}
	return named
}

// resolveHost makes the absolute host of a record relative to its zone.
func (r *request) resolveHost(ctx context.Context, record *api.DNSRecord) error {
	key := api.Key(record.Tenant, record.Zone)
	domain := r.cluster.planned.config(api.KindDNSZone, key).text("domain")
	if domain == "" {
		zone, err := r.cluster.get(ctx, api.KindDNSZone, key)
		if err != nil {
			return err
		}
		if zone.object == nil {
			return api.Invalid("host", "is an absolute name, and dns_zone %.64q does not exist", record.Zone).
				Do("refer to the zone's resource, or use a relative host such as www")
		}
		domain = zone.object.(*api.DNSZone).Domain
	}
	host, refusal := input.RelativeDNSHost(record.Host, domain)
	if refusal != nil {
		return refusal
	}
	record.Host = host
	return nil
}

// diff compares a declared object with the stored one, which may be nil. Names are not compared.
func (r *resource) diff(declared, stored api.Object) spec.Difference {
	head := declared.Head()
	object := spec.Object{Kind: r.kind.Name, Key: r.kind.Key(head.Tenant, head.Name), Value: declared}
	d := spec.Diff([]spec.Object{object}, func(string, string) api.Object { return stored })[0]
	if d.Action == spec.None && !maps.Equal(head.Labels, stored.Head().Labels) { // a label without a value
		d.Action = spec.Update
	}
	return d
}

// means reports whether values declare the stored object as it is.
func (r *request) means(ctx context.Context, v values, stored api.Object) bool {
	declared, err := r.declared(ctx, v, stored)
	return err == nil && declared.Head().Name == stored.Head().Name && r.diff(declared, stored).Action == spec.None
}

// refuseManaged refuses an object that debvisor apply manages.
func (r *resource) refuseManaged(o api.Object) error {
	set := o.Head().Labels[api.ManagedLabel]
	if r.singleton() || slices.Contains(ownLabels, strings.ToLower(set)) {
		return nil
	}
	return api.Errorf(api.CodeConflict, "its label %s=%s assigns it to a set of HCL files", api.ManagedLabel, set).
		Do("to manage it with Terraform, remove it from those files, and remove the label")
}
