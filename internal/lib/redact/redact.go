// Package redact removes private values from plans, support bundles, MCP results, prompts and notifications.
//
// A field in package api declares its [Level] with the tag private:"LEVEL", or private:"LEVEL,NAME" if HCL spells it differently.
// History, logs and sentences carry no types, so a declaration covers every field of that JSON name.
package redact

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/confidential"
)

const omitted = "(omitted)"

// NotShown stands for a credential in a plan.
const NotShown = confidential.NotShown

// JSON prepares a document for a third party. It works at any depth, because backups, the trash and history embed other objects.
func JSON(raw []byte) ([]byte, error) {
	f := filter{level: Command, marker: omitted, text: Text}
	return f.document(raw)
}

// PlanRow removes the credentials from a row of a plan. A row without any keeps its bytes.
func PlanRow(row json.RawMessage) json.RawMessage {
	f := filter{level: Credential, marker: NotShown, text: func(text string) string { return text }}
	redacted, err := f.document(row)
	if err != nil || !f.found { // a plan has no row before a creation
		return row
	}
	return redacted
}

// Plan removes the credentials from all rows of a plan.
func Plan(plan *api.Plan) {
	for i := range plan.Changes {
		c := &plan.Changes[i]
		c.Before = PlanRow(c.Before)
		c.After = PlanRow(c.After)
	}
}

// PlanFields returns the changed fields of a plan without the values of credentials.
func PlanFields(fields []api.FieldChange) []api.FieldChange {
	fields = slices.Clone(fields)
	for i, f := range fields {
		fields[i].Before = planValue(f.Field, f.Before)
		fields[i].After = planValue(f.Field, f.After)
	}
	return fields
}

func planValue(path string, value json.RawMessage) json.RawMessage {
	if len(value) > 0 && Credential.Hides(path) {
		return json.RawMessage(`"` + NotShown + `"`)
	}
	return PlanRow(value)
}

type filter struct {
	level  Level
	marker string
	text   func(string) string
	found  bool
}

func (f *filter) document(raw []byte) ([]byte, error) {
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		return nil, err
	}
	return json.Marshal(f.value("", value))
}

func (f *filter) value(field string, value any) any {
	switch v := value.(type) {
	case string:
		return f.text(v)
	case []any:
		for i := range v {
			v[i] = f.value(field, v[i])
		}
	case map[string]any:
		f.object(field, v)
	}
	return value
}

func (f *filter) object(block string, object map[string]any) {
	changed := changedField(object)
	for name, value := range object {
		field := name
		if changed != "" && (name == "before" || name == "after") {
			field = changed
		}
		if f.level.Hides(block + "." + field) {
			object[name] = f.marker
			f.found = true
		} else {
			object[name] = f.value(field, value)
		}
	}
}

// changedField is the path in an api.FieldChange or an api.StepChange.
func changedField(object map[string]any) string {
	field, _ := object["field"].(string)
	parts, _ := object["path"].([]any)
	for _, part := range parts {
		field += fmt.Sprint(".", part)
	}
	return field
}
