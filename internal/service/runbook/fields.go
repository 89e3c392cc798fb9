package runbook

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/lib/confidential"
	"github.com/debvisor/debvisor/internal/service"
)

const disksField = "disks"

func encode(v any) json.RawMessage {
	raw, _ := json.Marshal(v) // objects and their parts always encode
	return raw
}

func decode(kind string, raw json.RawMessage) (api.Object, error) {
	k, _ := api.LookupKind(kind)
	o := k.New()
	return o, json.Unmarshal(raw, o)
}

func keyOf(o api.Object) string {
	return strings.TrimPrefix(api.Key(o.Head().Tenant, o.Head().Name), "/")
}

func valueAt(o api.Object, path []string) json.RawMessage {
	return (&api.StepChange{Path: path}).ValueIn(encode(o))
}

// changesBetween compares two encoded objects, without the fields that the cluster maintains.
func changesBetween(kind string, before, after json.RawMessage) []api.StepChange {
	return slices.DeleteFunc(compare(nil, before, after), func(c api.StepChange) bool {
		if kind == api.KindNode {
			return c.Path[0] != "unschedulable" && c.Path[0] != "maintenance"
		}
		return c.Path[0] == "modified" || c.Path[0] == "modified_at"
	})
}

func compare(path []string, before, after json.RawMessage) (changes []api.StepChange) {
	if bytes.Equal(before, after) {
		return nil
	}
	names := commonMembers(path, before, after)
	if names == nil {
		return []api.StepChange{{Path: path, Before: before, After: after, Permanent: path[len(path)-1] == "size_bytes"}}
	}
	for _, name := range names {
		member := api.StepChange{Path: []string{name}}
		changes = append(changes, compare(slices.Concat(path, member.Path), member.ValueIn(before), member.ValueIn(after))...)
	}
	return changes
}

// commonMembers names the members of two objects, or of two lists of the same disks; nil for values that change as a whole.
func commonMembers(path []string, before, after json.RawMessage) []string {
	if slices.Equal(path, []string{disksField}) && slices.Equal(itemNames(before), itemNames(after)) {
		return itemNames(before)
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(before, &fields) != nil || json.Unmarshal(after, &fields) != nil {
		return nil
	}
	return slices.Sorted(maps.Keys(fields))
}

func itemNames(list json.RawMessage) (names []string) {
	var items []struct{ Name string }
	_ = json.Unmarshal(list, &items) // any other value has no items
	for _, item := range items {
		names = append(names, item.Name)
	}
	return names
}

// withValue returns a copy of an object with one field replaced. A nil value removes the field.
func withValue(kind string, o api.Object, path []string, value json.RawMessage) (api.Object, error) {
	return decode(kind, replace(encode(o), path, value))
}

func replace(in json.RawMessage, path []string, value json.RawMessage) json.RawMessage {
	if len(path) == 0 {
		return value
	}
	var items []json.RawMessage
	if json.Unmarshal(in, &items) == nil {
		if at := slices.Index(itemNames(in), path[0]); at >= 0 {
			items[at] = replace(items[at], path[1:], value)
		}
		return encode(items)
	}
	fields := map[string]json.RawMessage{}
	_ = json.Unmarshal(in, &fields) // an absent block is created
	fields[path[0]] = replace(fields[path[0]], path[1:], value)
	if fields[path[0]] == nil {
		delete(fields, path[0])
	}
	return encode(fields)
}

// isConfidential reports whether a change has values that not every reader of its proposal may see.
func isConfidential(kind string, c api.StepChange) bool {
	return slices.Contains(confidentialFields, c.Path[0]) ||
		confidential.Has(kind, replace(nil, c.Path, c.Before)) || confidential.Has(kind, replace(nil, c.Path, c.After))
}

// applyChanges refuses a field that no longer has the value from which its change was planned.
func applyChanges(kind string, o api.Object, changes []api.StepChange) (_ api.Object, err error) {
	for _, c := range changes {
		if !bytes.Equal(valueAt(o, c.Path), c.Before) {
			return nil, api.Errorf(api.CodeConflict, "%s was edited in the meantime", attributeName(kind, c)).On(kind, keyOf(o))
		}
		if o, err = withValue(kind, o, c.Path, c.After); err != nil {
			return nil, err
		}
	}
	return o, nil
}

// inHCL calls render with a change's field in the form of package spec, and names a disk in the result.
func inHCL(c api.StepChange, render func(field string) string) string {
	if c.Path[0] != disksField || len(c.Path) == 1 {
		return render(strings.Join(c.Path, "."))
	}
	return strings.Replace(render("disks[0]."+strings.Join(c.Path[2:], ".")), "[0]", "."+c.Path[1], 1)
}

func attributeName(kind string, c api.StepChange) string {
	return inHCL(c, func(field string) string { return spec.AttributeName(kind, field) })
}

// changesText is e.g.: change memory from "1GiB" to "2GiB".
func changesText(kind string, changes []api.StepChange) string {
	words := map[string]string{"~": "change ", "+": "set ", "-": "remove "}
	var parts []string
	for _, c := range changes {
		line := inHCL(c, func(field string) string {
			return spec.RenderField(kind, spec.Update, api.FieldChange{Field: field, Before: c.Before, After: c.After})
		})
		sign, rest, _ := strings.Cut(line, " ")
		if sign == "~" && strings.Count(rest, " = ") == 1 && strings.Count(rest, " -> ") == 1 { // so neither is within a value
			rest = strings.NewReplacer(" = ", " from ", " -> ", " to ").Replace(rest)
		}
		parts = append(parts, words[sign]+rest)
	}
	return api.CleanText(service.FirstOf(parts), api.TextLengthMax)
}
