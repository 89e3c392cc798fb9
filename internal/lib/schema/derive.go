package schema

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

// document is the part of the OpenAPI document that describes objects.
type document struct {
	Paths map[string]struct {
		Post struct {
			RequestBody struct {
				Content map[string]struct{ Schema property }
			}
		}
	}
	Components struct{ Schemas map[string]property }
}

// property is a JSON schema.
type property struct {
	Ref                  string `json:"$ref"`
	Type                 any    // a name, or a list of a name and "null"
	Format, Description  string
	Enum, Required       []string
	Items                *property
	Properties           map[string]property
	AdditionalProperties any
}

func (p property) typeName() string {
	value := p.Type
	if list, ok := value.([]any); ok && len(list) > 0 {
		value = list[0]
	}
	name, _ := value.(string)
	return name
}

func (d *document) resolve(p property) property { return d.Components.Schemas[path.Base(p.Ref)] }

func (d *document) objectOf(kind api.Kind) property {
	return d.resolve(d.Paths["/v1/"+kind.Plural].Post.RequestBody.Content["application/json"].Schema)
}

// fields describes the properties of an object. Those that a file cannot set are read-only, and come last.
func (d *document) fields(object property, writable []spec.Field) []FieldSchema {
	var fields []FieldSchema
	rest := maps.Clone(object.Properties)
	for _, declared := range writable {
		field := d.field(rest[declared.JSON], declared)
		field.Required = slices.Contains(object.Required, field.Name) && field.Type != Boolean
		if last := len(fields) - 1; last >= 0 && field.Type == Text && fields[last].HCL == field.HCL {
			fields[last].Required = false // either the value, or the secret that holds it
			fields[last].When = &FieldCondition{Field: field.Name, Values: []string{""}}
		}
		fields = append(fields, field)
		delete(rest, declared.JSON)
	}
	for _, name := range slices.Sorted(maps.Keys(rest)) {
		field := d.field(rest[name], spec.Field{JSON: name})
		field.ReadOnly = true
		fields = append(fields, field)
	}
	return fields
}

func (d *document) field(p property, declared spec.Field) FieldSchema {
	field := FieldSchema{Name: declared.JSON, HCL: declared.HCL, Sensitive: declared.Sensitive}
	field.Help = strings.TrimSuffix(p.Description, " (in nanoseconds)")
	if declared.Default != "" {
		field.Initial = declared.Default
	}
	if p.Items != nil {
		field.List = true
		p = *p.Items
	}
	field.Type = typeOf(field.Name, p)
	field.Enum = slices.DeleteFunc(slices.Clone(p.Enum), func(value string) bool { return value == "" })
	for _, value := range field.Enum {
		if strings.Contains(" "+field.Help, " "+value+" (default)") {
			field.Default = value
		}
	}
	switch {
	case field.Type == Block:
		field.Fields = d.fields(d.resolve(p), declared.Fields)
	case declared.Secret:
		field.Refers = api.KindSecret
	}
	return field
}

// typeOf returns "" for a type that clients do not know.
func typeOf(name string, p property) string {
	switch plain := p.typeName(); {
	case p.Ref != "":
		return Block
	case plain == Integer && strings.HasSuffix(name, "_ns"):
		return Duration
	case plain == Integer && strings.Contains(name, "_bytes"):
		return Size
	case plain == Integer, plain == Number, plain == Boolean:
		return plain
	case p.Format == "date-time":
		return Time
	case plain == "string":
		return Text
	case plain == "array" && p.Items.typeName() == "string":
		return Command
	case plain == "object":
		if values, _ := p.AdditionalProperties.(map[string]any); values["type"] == "string" {
			return Map
		}
		return JSONMap
	}
	return ""
}
