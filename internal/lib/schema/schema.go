// Package schema describes each writable kind for clients that build forms or resources from it. The HCL schema says which
// fields a user can set. The OpenAPI document supplies their types, help and enums. Optional hints add what neither has.
//
// A description only guides input: the server validates every change itself.
package schema

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

// Types of fields.
const (
	Text     = "text"
	Integer  = "integer"
	Number   = "number"
	Boolean  = "boolean"
	Size     = "size"     // bytes
	Duration = "duration" // nanoseconds
	Time     = "time"     // RFC 3339
	Command  = "command"  // a JSON array of a program and its arguments
	Map      = "map"      // with text values
	JSONMap  = "json_map" // with any JSON values
	Block    = "block"
)

// KindSchema describes a kind.
type KindSchema struct {
	Kind      string        `json:"kind" doc:"name of the kind, e.g. pool"`
	Summary   string        `json:"summary,omitzero" doc:"purpose of the kind"`
	Singleton string        `json:"singleton,omitzero" doc:"name of the only object that the kind can have"`
	Fields    []FieldSchema `json:"fields" doc:"fields in the order of a form, common ones first"`

	// Describe leaves this to its caller, which knows the services.
	HasConditions bool `json:"has_conditions,omitzero" doc:"GET /v1/conditions reports on this kind"`
}

// FieldSchema describes one JSON field.
type FieldSchema struct {
	Name  string `json:"name" doc:"name in JSON"`
	HCL   string `json:"hcl,omitzero" doc:"name in HCL; omitted for the label of a block and for read-only fields"`
	Type  string `json:"type" doc:"text, integer, number, boolean, size (bytes), duration (ns), time, command, map, json_map or block"`
	List  bool   `json:"list,omitzero" doc:"the field is a list of this type"`
	Label string `json:"label,omitzero" doc:"title in a form; omitted: the name in words"`
	Help  string `json:"help,omitzero" doc:"description of the field"`

	Required  bool `json:"required,omitzero" doc:"a new object needs a value, if the field applies"`
	ReadOnly  bool `json:"read_only,omitzero" doc:"the cluster sets it; send it back unchanged"`
	Immutable bool `json:"immutable,omitzero" doc:"it can only be set when the object is created"`
	Sensitive bool `json:"sensitive,omitzero" doc:"clients should not display the value"`
	Multiline bool `json:"multiline,omitzero" doc:"a text of several lines, or a list whose items may contain commas and spaces"`

	Enum      []string          `json:"enum,omitzero" doc:"all valid values"`
	Suggested []string          `json:"suggested,omitzero" doc:"some valid values, or keys of a map"`
	Titles    map[string]string `json:"titles,omitzero" doc:"display names of values"`
	Default   string            `json:"default,omitzero" doc:"value of the enum or boolean that applies if the field is omitted"`
	Initial   any               `json:"initial,omitzero" doc:"value that a form proposes for a new object"`
	Refers    string            `json:"refers,omitzero" doc:"kind of the objects that the values name"`
	Selects   string            `json:"selects,omitzero" doc:"kind of the objects that this map selects by their labels"`

	Common  bool            `json:"common,omitzero" doc:"a form shows it unfolded"`
	Section string          `json:"section,omitzero" doc:"heading under which a form folds it"`
	OneOf   string          `json:"one_of,omitzero" doc:"title of a group of sibling fields, of which at most one is set"`
	When    *FieldCondition `json:"when,omitzero" doc:"the field applies only under this condition"`
	Fields  []FieldSchema   `json:"fields,omitzero" doc:"fields of a block"`
}

// FieldCondition holds if a sibling field has one of some values.
type FieldCondition struct {
	Field  string   `json:"field" doc:"name of the sibling field"`
	Values []string `json:"values" doc:"its values; * matches any value that is set, and an empty text matches an omitted field or false"`
}

// Describe returns the description of every writable kind by name, given the annotated OpenAPI document.
func Describe(openAPI []byte) (map[string]KindSchema, error) {
	var doc document
	if err := json.Unmarshal(openAPI, &doc); err != nil {
		return nil, fmt.Errorf("decode the OpenAPI document: %w", err)
	}
	hints := allHints()
	described := map[string]KindSchema{}
	var failures []error
	for _, kind := range api.Kinds() {
		if !kind.UserEdits {
			continue
		}
		one := KindSchema{Kind: kind.Name, Fields: doc.fields(doc.objectOf(kind), spec.Fields(kind.Name))}
		if err := one.complete(kind, hints[kind.Name]); err != nil {
			failures = append(failures, fmt.Errorf("describe kind %s: %w", kind.Name, err))
		}
		described[kind.Name] = one
	}
	return described, errors.Join(failures...)
}
