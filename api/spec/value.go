package spec

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/input"
	"github.com/debvisor/debvisor/internal/lib/emptyfilter"
)

// ValueField is an attribute of an object that is written as a single value, as in Terraform. Names and units are those of
// files. A block is an object or a list of objects, and its label is an attribute. There is no secret function: an attribute
// that takes either a text or a secret is two attributes, e.g. content and content_secret.
type ValueField struct {
	Name      string
	JSON      string
	Type      cty.Type     // unset for a block
	Label     bool         // it identifies its block
	Sensitive bool         // plans do not show the value
	Repeated  bool         // the block is a list
	Fields    []ValueField // of a block

	shape       shape
	fallback    string
	namesSecret bool
}

// ValueFields lists the attributes of a kind; nil if files cannot declare the kind.
func ValueFields(kind string) []ValueField {
	if b := kindBlocks()[kind]; b != nil {
		return b.valueFields()
	}
	return nil
}

func (b *block) valueFields() []ValueField {
	fields := []ValueField{}
	if b.label != "" {
		fields = append(fields, ValueField{Name: b.label, JSON: b.label, Type: cty.String, Label: true})
	}
	for _, a := range b.attrs {
		named := a.reference == a.json()
		fields = append(fields, ValueField{Name: a.name, JSON: a.json(), Type: a.shape.valueType(), Sensitive: a.sensitive(),
			shape: a.shape, fallback: a.fallback, namesSecret: named})
		if a.reference != "" && !named {
			fields = append(fields, ValueField{Name: a.reference, JSON: a.reference, Type: cty.String, namesSecret: true})
		}
		if a.secrets {
			name := a.json() + secretsSuffix
			fields = append(fields, ValueField{Name: name, JSON: name, Type: labels.valueType(), shape: labels, namesSecret: true})
		}
	}
	for _, inner := range b.blocks {
		fields = append(fields, ValueField{Name: inner.name, JSON: inner.field, Repeated: inner.many, Fields: inner.valueFields()})
	}
	return fields
}

func (s shape) valueType() cty.Type {
	switch s {
	case integer, float:
		return cty.Number
	case boolean:
		return cty.Bool
	case labels:
		return cty.Map(cty.String)
	case values:
		return cty.DynamicPseudoType
	case texts:
		return cty.List(cty.String)
	case integers:
		return cty.List(cty.Number)
	case argvs:
		return cty.List(cty.List(cty.String))
	}
	return cty.String
}

// FromValue returns the object that a value declares, normalized but not validated. Null and unknown values count as
// omitted. An error is an *api.Error whose field is a path in the value.
func FromValue(kind string, v cty.Value) (api.Object, error) {
	o := NewObject(kind)
	if o == nil {
		return nil, api.Errorf(api.CodeInvalid, "%s objects cannot be declared", kind)
	}
	t, refusal := valuePath{kind: kind}.decodeObject(ValueFields(kind), v)
	if refusal != nil {
		return nil, refusal
	}
	raw, err := json.Marshal(t)
	if err == nil {
		err = json.Unmarshal(raw, o)
	}
	if err != nil {
		return nil, api.Errorf(api.CodeInvalid, "%s", clean(err.Error()))
	}
	input.Normalize(o)
	return o, nil
}

// valuePath is a position in the value of an object, and in its JSON.
type valuePath struct{ kind, name, json string }

func (p valuePath) field(name, json string) valuePath {
	return valuePath{p.kind, strings.TrimPrefix(p.name+"."+name, "."), strings.TrimPrefix(p.json+"."+json, ".")}
}

func (p valuePath) index(i int) valuePath {
	return valuePath{p.kind, fmt.Sprintf("%s[%d]", p.name, i), fmt.Sprintf("%s[%d]", p.json, i)}
}

func (p valuePath) decodeObject(fields []ValueField, v cty.Value) (tree, *api.Error) {
	t := tree{}
	if !v.IsKnown() {
		return t, nil
	}
	if v.IsNull() || !isMap(v) {
		return nil, api.Invalid(p.name, "must be an object: { ... }")
	}
	given := v.AsValueMap()
	var names []string
	for _, f := range fields {
		names = append(names, f.Name)
		if f.fallback != "" {
			t[f.JSON] = f.fallback
		}
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		at := slices.Index(names, name)
		if at < 0 && !given[name].IsNull() {
			refusal := api.Invalid(p.name, "unknown attribute %q", name)
			suggest(refusal, name, names)
			return nil, refusal
		}
		if given[name].IsNull() || !given[name].IsKnown() {
			continue
		}
		f := fields[at]
		decoded, refusal := p.field(f.Name, f.JSON).decodeField(f, given[name])
		if refusal != nil {
			return nil, refusal
		}
		if decoded != nil {
			t[f.JSON] = decoded
		}
	}
	return t, nil
}

func (p valuePath) decodeField(f ValueField, v cty.Value) (any, *api.Error) {
	switch {
	case f.Repeated:
		return p.decodeList(f.Fields, v)
	case f.Fields != nil:
		return p.decodeObject(f.Fields, v)
	case !v.IsWhollyKnown():
		return nil, nil
	}
	decoded, err := f.shape.decode(withDNSSeconds(p.kind, f.shape, v))
	if err != nil {
		return nil, api.Invalid(p.name, "%s", clean(err.Error()))
	}
	if decoded == nil && emptyfilter.IsFilter(p.kind, p.json) { // the caller must see that it is empty
		return map[shape]any{texts: []any{}, labels: tree{}}[f.shape], nil
	}
	if f.namesSecret {
		return renameSecrets(decoded, api.SecretName), nil
	}
	return decoded, nil
}

func (p valuePath) decodeList(fields []ValueField, v cty.Value) (any, *api.Error) {
	if isMap(v) || !v.CanIterateElements() {
		return nil, api.Invalid(p.name, "must be a list of objects: [{ ... }]")
	}
	var list []any
	for i, element := range v.AsValueSlice() {
		t, refusal := p.index(i).decodeObject(fields, element)
		if refusal != nil {
			return nil, refusal
		}
		list = append(list, t)
	}
	return list, nil
}

// renameSecrets respells the name of a secret, or a map of such names.
func renameSecrets(v any, rename func(string) string) any {
	switch v := v.(type) {
	case string:
		return rename(v)
	case tree:
		for key, name := range v {
			v[key] = renameSecrets(name, rename)
		}
	}
	return v
}

// ToValue is the reverse of FromValue. The result consists of objects and tuples, and has only the attributes that are set.
func ToValue(kind string, o api.Object) cty.Value {
	t := treeOf(o)
	t["name"] = o.Head().Name
	t["tenant"] = o.Head().Tenant
	return objectValue(ValueFields(kind), t)
}

func objectValue(fields []ValueField, t tree) cty.Value {
	attributes := map[string]cty.Value{}
	for _, f := range fields {
		stored := t[f.JSON]
		if f.namesSecret {
			stored = renameSecrets(stored, api.WrittenSecret)
		}
		v := f.value(stored)
		emptyBlockCounts := f.Fields != nil && !f.Repeated && f.JSON != "placement"
		empty := v.IsNull() || v.RawEquals(cty.StringVal("")) || v.CanIterateElements() && v.LengthInt() == 0 && !emptyBlockCounts
		if !empty {
			attributes[f.Name] = v
		}
	}
	return cty.ObjectVal(attributes)
}

func (f ValueField) value(stored any) cty.Value {
	switch stored := stored.(type) {
	case verbatim:
		return f.value(stored.value)
	case json.Number:
		return f.shape.numberValue(stored)
	case []any:
		var elements []cty.Value
		for _, element := range stored {
			elements = append(elements, f.value(element))
		}
		return cty.TupleVal(elements)
	case tree:
		if f.Fields != nil {
			return objectValue(f.Fields, stored)
		}
		attributes := map[string]cty.Value{}
		for key, element := range stored {
			attributes[key] = f.value(element)
		}
		return cty.ObjectVal(attributes)
	}
	return toCty(stored)
}

// numberValue writes sizes and durations with their unit.
func (s shape) numberValue(number json.Number) cty.Value {
	n, err := number.Int64()
	switch {
	case err == nil && s == size:
		return cty.StringVal(formatSize(n))
	case err == nil && s == duration:
		return cty.StringVal(api.TimeSpan(time.Duration(n)))
	}
	v, err := cty.ParseNumberVal(number.String())
	if err != nil {
		return cty.StringVal(number.String())
	}
	return v
}
