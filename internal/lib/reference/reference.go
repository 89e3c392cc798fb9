// Package reference reads the references between kinds from the tags of their fields in package api:
//
//	refers:"KIND"       the values are names of that kind
//	refers:"KIND,free"  likewise, but other text is usual too, so a form offers no list
//	refers:"KIND,once"  the name is only used when the object is created
//	keys:"KIND"         the keys of the map are names of that kind
//	refers:"@matchers", "@query", "@rules"  alert matchers, PromQL or the rules of a role, which can name any kind
//
// Forms and the warnings in plans follow from these. A field that takes secret("NAME") is declared with its HCL attribute instead.
package reference

import (
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/debvisor/debvisor/api"
)

// Field is a field that names other objects.
type Field struct {
	Path string // in JSON, without list indexes
	Kind string // of the targets, or a language that starts with @

	Keys, Free, Once bool

	index []int // of the struct field at each level
}

// Fields lists the references of a kind.
func Fields(kind string) []Field { return declared()[kind] }

var declared = sync.OnceValue(func() map[string][]Field {
	all := map[string][]Field{}
	for _, kind := range api.Kinds() {
		all[kind.Name] = fieldsOf(reflect.TypeOf(kind.New()).Elem(), Field{}, kind.UserEdits)
	}
	return all
})

// fieldsOf enters blocks only if deep is set. In kinds that users do not edit, blocks are copies from the past, as in a snapshot.
func fieldsOf(t reflect.Type, block Field, deep bool) (fields []Field) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		field := Field{Path: strings.Trim(block.Path+"."+name, "."), index: slices.Concat(block.index, f.Index)}
		if kind, option, _ := strings.Cut(f.Tag.Get("refers"), ","); kind != "" {
			fields = append(fields, Field{Path: field.Path, Kind: kind, Free: option == "free", Once: option == "once", index: field.index})
		}
		if kind := f.Tag.Get("keys"); kind != "" {
			fields = append(fields, Field{Path: field.Path, Kind: kind, Keys: true, index: field.index})
		}
		if deep && f.IsExported() {
			fields = append(fields, fieldsOf(f.Type, field, deep)...)
		}
	}
	return fields
}

// AnyKind reports whether the field is in a language that can name any kind.
func (f Field) AnyKind() bool { return strings.HasPrefix(f.Kind, "@") }

// MayName reports whether the field can depend on an object of a kind.
func (f Field) MayName(kind string) bool { return !f.Once && (f.Kind == kind || f.AnyKind()) }

// valuesAt returns the values of a field, with one for each item of a list.
func valuesAt(v reflect.Value, index []int) (values []any) {
	switch v = reflect.Indirect(v); {
	case !v.IsValid():
		return nil
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			values = append(values, valuesAt(v.Index(i), index)...)
		}
		return values
	case len(index) > 0:
		return valuesAt(v.Field(index[0]), index[1:])
	}
	return []any{v.Interface()}
}
