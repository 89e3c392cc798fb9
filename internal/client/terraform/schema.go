package terraform

import (
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

const typePrefix = "debvisor_"

// reservedNames belong to Terraform's language, or to every resource.
var reservedNames = []string{"connection", "count", "depends_on", "for_each", "lifecycle", "provider", "provisioner", "id", "status"}

// AttributeName is the name that a top-level attribute of a kind has in Terraform.
func AttributeName(kind, name string) string {
	if slices.Contains(reservedNames, name) {
		return kind + "_" + name
	}
	return name
}

// resource describes the resource and the data source of a kind.
type resource struct {
	kind   api.Kind
	fields []spec.ValueField // of the object
	extras []spec.ValueField // arguments that the cluster does not return
	status cty.Type

	schema, dataSchema *tfprotov6.Schema
	typ, dataType      cty.Type
}

func newResources() map[string]*resource {
	all := map[string]*resource{}
	for _, kind := range api.Kinds() {
		r := &resource{kind: kind, fields: spec.ValueFields(kind.Name), status: statusType(kind.Name)}
		switch kind.Name {
		case api.KindSecret:
			r.fields = secretFields
			r.extras = secretExtras
		case api.KindVM:
			r.extras = []spec.ValueField{{Name: replaceOnImageChange, Type: cty.Bool}, {Name: waitForAddress, Type: cty.String}}
		case api.KindImage:
			r.extras = []spec.ValueField{{Name: "file", Type: cty.String}}
		}
		if r.fields != nil {
			r.describeResource()
			r.describeDataSource()
			all[typePrefix+kind.Name] = r
		}
	}
	return all
}

func (r *resource) singleton() bool { return spec.IsSingleton(r.kind.Name) }

// holdsData reports whether replacing an object would delete disks.
func (r *resource) holdsData() bool {
	return r.kind.Name == api.KindVM || r.kind.Name == api.KindVolume
}

func (r *resource) nameOf(f spec.ValueField) string { return AttributeName(r.kind.Name, f.Name) }

// arguments lists everything that a configuration can set.
func (r *resource) arguments() []spec.ValueField { return slices.Concat(r.fields, r.extras) }

func (r *resource) describeResource() {
	attributes, types := r.computedAttributes()
	for _, f := range r.arguments() {
		a, t := argument(f)
		a.Name = r.nameOf(f)
		// Terraform drops a misspelled attribute of a typed object without a word. An untyped one reaches the provider whole.
		if f.Fields != nil && !hasSensitive(f) {
			a.NestedType = nil
			a.Type = tftypes.DynamicPseudoType
			t = cty.DynamicPseudoType
		}
		a.Required = f.Label && !r.singleton()
		a.Optional = !a.Required
		a.Computed = a.Optional && !hasSensitive(f) // so that a plan can keep a default that the state spells out
		attributes = append(attributes, a)
		types[a.Name] = t
	}
	r.schema = &tfprotov6.Schema{Block: &tfprotov6.SchemaBlock{Attributes: attributes}}
	r.typ = cty.Object(types)
}

func (r *resource) describeDataSource() {
	attributes, types := r.computedAttributes()
	for _, f := range r.fields {
		t := resultType(f)
		a := &tfprotov6.SchemaAttribute{Name: r.nameOf(f), Type: protocolType(t), Required: f.Label && !r.singleton()}
		a.Computed = !a.Required
		a.Optional = !a.Required && (f.Label || f.Name == "tenant" && r.kind.TenantScope)
		attributes = append(attributes, a)
		types[a.Name] = t
	}
	r.dataSchema = &tfprotov6.Schema{Block: &tfprotov6.SchemaBlock{Attributes: attributes}}
	r.dataType = cty.Object(types)
}

func (r *resource) computedAttributes() ([]*tfprotov6.SchemaAttribute, map[string]cty.Type) {
	return []*tfprotov6.SchemaAttribute{
		{Name: "id", Type: tftypes.String, Computed: true},
		{Name: "status", Type: protocolType(r.status), Computed: true},
	}, map[string]cty.Type{"id": cty.String, "status": r.status}
}

// hasSensitive reports whether a field is write-only, or is a block with such a field.
func hasSensitive(f spec.ValueField) bool {
	return f.Sensitive || slices.ContainsFunc(f.Fields, hasSensitive)
}

// argument describes a field with all of its types.
func argument(f spec.ValueField) (*tfprotov6.SchemaAttribute, cty.Type) {
	a := &tfprotov6.SchemaAttribute{Name: f.Name, Optional: true, Sensitive: f.Sensitive, WriteOnly: f.Sensitive}
	if f.Fields == nil {
		a.Type = protocolType(f.Type)
		return a, f.Type
	}
	a.NestedType = &tfprotov6.SchemaObject{Nesting: tfprotov6.SchemaObjectNestingModeSingle}
	types := map[string]cty.Type{}
	for _, inner := range withMisspellings(f.Fields) {
		attribute, t := argument(inner)
		a.NestedType.Attributes = append(a.NestedType.Attributes, attribute)
		types[inner.Name] = t
	}
	if f.Repeated {
		a.NestedType.Nesting = tfprotov6.SchemaObjectNestingModeList
		return a, cty.List(cty.Object(types))
	}
	return a, cty.Object(types)
}

// withMisspellings adds the plural of each repeated block, e.g. users. Terraform then passes it on, and the provider refuses it.
func withMisspellings(fields []spec.ValueField) []spec.ValueField {
	all := slices.Clone(fields)
	for _, f := range fields {
		if f.Repeated && strings.TrimPrefix(f.JSON, f.Name) == "s" {
			all = append(all, spec.ValueField{Name: f.JSON, Type: cty.List(cty.EmptyObject)})
		}
	}
	return all
}

// resultType is the type of a field in a data source, which omits sensitive values.
func resultType(f spec.ValueField) cty.Type {
	if f.Fields == nil {
		return f.Type
	}
	types := map[string]cty.Type{}
	for _, inner := range f.Fields {
		if !inner.Sensitive {
			types[inner.Name] = resultType(inner)
		}
	}
	if f.Repeated {
		return cty.List(cty.Object(types))
	}
	return cty.Object(types)
}

func protocolType(t cty.Type) tftypes.Type {
	switch {
	case t == cty.String:
		return tftypes.String
	case t == cty.Number:
		return tftypes.Number
	case t == cty.Bool:
		return tftypes.Bool
	case t.IsListType():
		return tftypes.List{ElementType: protocolType(t.ElementType())}
	case t.IsMapType():
		return tftypes.Map{ElementType: protocolType(t.ElementType())}
	case t.IsObjectType():
		attributes := map[string]tftypes.Type{}
		for name, attribute := range t.AttributeTypes() {
			attributes[name] = protocolType(attribute)
		}
		return tftypes.Object{AttributeTypes: attributes}
	}
	return tftypes.DynamicPseudoType
}
