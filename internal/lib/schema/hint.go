package schema

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/reference"
)

// kindHints improve the description of a kind. Lists of names and values are separated by spaces.
type kindHints struct {
	summary  string
	common   string // the unfolded fields, in order; empty: all. Required fields are always unfolded
	sections []section
	fields   fieldHints
}

// section folds some fields under a heading of their own.
type section struct{ title, fields string }

// fieldHints are by JSON path without list indexes. A key may list several paths.
type fieldHints map[string]hint

// hint overrides parts of a FieldSchema.
type hint struct {
	label, help string
	namedAfter  string // for the name: the kind whose names the objects share
	selects     string
	when        string // FIELD=VALUE|VALUE, as in FieldCondition
	oneOf       string
	common      string // of a block, as in kindHints
	suggested   string
	byDefault   string // of a boolean: "true" if omitting it turns it on
	titles      map[string]string
	initial     any

	required, optional, immutable, multiline, command bool
}

func allHints() map[string]kindHints {
	all := map[string]kindHints{}
	for _, area := range []map[string]kindHints{
		accessHints(), secretHints(), clusterHints(), hostHints(), storageHints(), networkHints(), vmHints(),
		backupHints(), automationHints(), alertHints(), costHints(), dnsHints(), marketplaceHints(),
	} {
		maps.Copy(all, area)
	}
	return all
}

// complete adds what the kind's descriptor and its hints say. A hint about an unknown field is an error.
func (k *KindSchema) complete(kind api.Kind, hints kindHints) error {
	k.Summary = hints.summary
	if kind.Name == kind.Plural {
		k.Singleton = api.ConfigName
	}
	k.describeMeta(kind)
	k.describeReferences()
	var failures []error
	for _, path := range kind.Selectors() {
		if field, _ := find(k.Fields, path); field != nil {
			selected, _ := api.LookupKind(field.Name)
			field.Selects = selected.Name
		}
	}
	for _, paths := range slices.Sorted(maps.Keys(hints.fields)) {
		for path := range strings.FieldsSeq(paths) {
			failures = append(failures, hints.fields[paths].apply(k.Fields, path))
		}
	}
	common := hints.common
	if common != "" {
		common = "name " + common
	}
	failures = append(failures, arrange(k.Fields, common, hints.sections))
	unfoldBlocks(k.Fields)
	return errors.Join(failures...)
}

// describeMeta adjusts the fields that all kinds have.
func (k *KindSchema) describeMeta(kind api.Kind) {
	k.Fields = slices.DeleteFunc(k.Fields, func(f FieldSchema) bool { return f.Name == "tenant" && !kind.TenantScope })
	for i := range k.Fields {
		if f := &k.Fields[i]; f.Name == "name" || f.Name == "tenant" {
			f.Required = true
			f.Immutable = true
			f.Help = ""
		}
	}
}

// describeReferences marks the fields for which a form can list the choices.
func (k *KindSchema) describeReferences() {
	for _, r := range slices.Concat(reference.Fields(k.Kind), []reference.Field{{Path: "tenant", Kind: api.KindTenant}}) {
		if f, _ := find(k.Fields, r.Path); f != nil && !r.Keys && !r.Free && !r.AnyKind() {
			f.Refers = r.Kind
		}
	}
}

// find returns the field at a path, or nil, and its siblings.
func find(fields []FieldSchema, path string) (*FieldSchema, []FieldSchema) {
	name, rest, nested := strings.Cut(path, ".")
	i := slices.IndexFunc(fields, func(f FieldSchema) bool { return f.Name == name })
	switch {
	case i < 0:
		return nil, nil
	case nested:
		return find(fields[i].Fields, rest)
	}
	return &fields[i], fields
}

func (h hint) apply(fields []FieldSchema, path string) error {
	f, siblings := find(fields, path)
	if f == nil {
		return fmt.Errorf("a hint names the unknown field %s", path)
	}
	f.Label = cmp.Or(h.label, f.Label)
	f.Help = cmp.Or(h.help, f.Help)
	f.Refers = cmp.Or(h.namedAfter, f.Refers)
	f.Selects = cmp.Or(h.selects, f.Selects)
	f.Default = cmp.Or(h.byDefault, f.Default)
	f.OneOf = cmp.Or(h.oneOf, f.OneOf)
	f.Suggested = append(f.Suggested, strings.Fields(h.suggested)...)
	f.Required = h.required || f.Required && !h.optional
	f.Immutable = f.Immutable || h.immutable
	f.Multiline = f.Multiline || h.multiline
	if h.titles != nil {
		f.Titles = h.titles
	}
	if h.initial != nil {
		f.Initial = h.initial
	}
	if h.command {
		f.Type = Command
		f.List = false
	}
	if name, values, ok := strings.Cut(h.when, "="); ok {
		if sibling, _ := find(siblings, name); sibling == nil {
			return fmt.Errorf("%s depends on the unknown field %s", path, name)
		}
		f.When = &FieldCondition{Field: name, Values: strings.Split(values, "|")}
	}
	if h.common != "" {
		return arrange(f.Fields, h.common, nil)
	}
	return nil
}

// arrange marks the common fields and the sections, and sorts the fields in that order. Labels come last.
func arrange(fields []FieldSchema, common string, sections []section) error {
	rank := map[string]int{}
	for _, s := range slices.Concat([]section{{fields: common}}, sections) {
		for name := range strings.FieldsSeq(s.fields) {
			f, _ := find(fields, name)
			if f == nil {
				return fmt.Errorf("a hint lists the unknown field %s", name)
			}
			f.Section = s.title
			f.Common = s.title == ""
			rank[name] = len(rank) + 1
		}
	}
	unfold(fields, common == "")
	position := func(f FieldSchema) int {
		if f.Common {
			return cmp.Or(rank[f.Name], 1) // a required field that is not listed follows the first one
		}
		if f.Name == "labels" {
			return math.MaxInt32
		}
		return len(fields) + cmp.Or(rank[f.Name], len(fields)+1)
	}
	slices.SortStableFunc(fields, func(a, b FieldSchema) int { return position(a) - position(b) })
	return nil
}

// unfold marks the required fields as common, or all but the labels.
func unfold(fields []FieldSchema, all bool) {
	for i := range fields {
		f := &fields[i]
		f.Common = f.Common || f.Required || all && !f.ReadOnly && f.Section == "" && f.Name != "labels"
	}
}

// unfoldBlocks unfolds the fields of every block whose hint lists no common fields.
func unfoldBlocks(fields []FieldSchema) {
	for _, f := range fields {
		unfold(f.Fields, !slices.ContainsFunc(f.Fields, func(inner FieldSchema) bool { return inner.Common }))
		unfoldBlocks(f.Fields)
	}
}
