// Package emptyfilter finds lists and maps that restrict a rule, but were written without entries. A stored one counts as
// omitted, so the rule applies to everything, and new ones are refused. A label without a value widens a selector in the same way.
package emptyfilter

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// filtersOf lists the JSON paths of a kind's filters, without list indexes.
func filtersOf(name string) []string {
	kind, _ := api.LookupKind(name)
	return kind.Filters()
}

var listIndex = lazy.Regexp(`\[\d+\]`)

// IsFilter reports whether a field of a kind, e.g. rules[0].users, is a filter.
func IsFilter(kind, field string) bool {
	path := listIndex().ReplaceAllString(field, "")
	return slices.Contains(filtersOf(kind), path)
}

// Filter is a filter that is present and has no entries.
type Filter struct {
	Field string // e.g. rules[0].users
	Path  string // e.g. rules.users

	value reflect.Value
}

// Refusal is the error for new input with an empty filter in this field.
func Refusal(field string) *api.Error {
	return api.Invalid(field, "is empty, which would match everything").Do("add an entry; to match everything, omit this field")
}

// CheckList refuses a filter of a request that is present and has no entries.
func CheckList(field string, list []string) error {
	if list != nil && len(list) == 0 {
		return Refusal(field)
	}
	return nil
}

// Omit removes the empty filters of an object that is no new input, e.g. because it was stored earlier.
func Omit(o api.Object) {
	for _, filter := range Find(o) {
		filter.value.SetZero()
	}
}

// Find lists the empty filters of an object.
func Find(o api.Object) (found []Filter) {
	kind := kindOfType[reflect.TypeOf(o)]
	for _, path := range filtersOf(kind) {
		walk(reflect.ValueOf(o), path, "", func(field string, value reflect.Value) {
			if !value.IsNil() && value.Len() == 0 {
				found = append(found, Filter{field, path, value})
			}
		})
	}
	return found
}

// Labels lists the labels without a value in the selectors at a JSON path of an object, sorted. o may be nil.
func Labels(o api.Object, path string) (labels []string) {
	walk(reflect.ValueOf(o), path, "", func(_ string, selector reflect.Value) {
		for label, value := range selector.Seq2() {
			if value.IsZero() {
				labels = append(labels, label.String())
			}
		}
	})
	slices.Sort(labels)
	return labels
}

// Selectors lists the selectors at a JSON path of an object.
func Selectors(o api.Object, path string) (selectors []map[string]string) {
	walk(reflect.ValueOf(o), path, "", func(_ string, value reflect.Value) {
		if selector, ok := value.Interface().(map[string]string); ok {
			selectors = append(selectors, selector)
		}
	})
	return selectors
}

var kindOfType = func() map[reflect.Type]string {
	kinds := map[reflect.Type]string{}
	for _, kind := range api.Kinds() {
		kinds[reflect.TypeOf(kind.New())] = kind.Name
	}
	return kinds
}()

// walk visits the values at a path below v, whose own field is at.
func walk(v reflect.Value, path, at string, visit func(field string, value reflect.Value)) {
	v = reflect.Indirect(v)
	switch {
	case path == "":
		visit(strings.TrimPrefix(at, "."), v)
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			walk(v.Index(i), path, fmt.Sprintf("%s[%d]", at, i), visit)
		}
	case v.Kind() == reflect.Struct && !hasAlternative(v.Interface(), path):
		first, rest, _ := strings.Cut(path, ".")
		for f, value := range v.Fields() {
			if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name == first {
				walk(value, rest, at+"."+name, visit)
			}
		}
	}
}

// hasAlternative reports whether another field restricts the rule in the place of this one.
func hasAlternative(parent any, field string) bool {
	rule, ok := parent.(api.FirewallRule)
	if !ok {
		return false
	}
	if field == "cidrs" || field == "groups" {
		return len(rule.CIDRs)+len(rule.Groups) > 0
	}
	return len(rule.Ports)+len(rule.ICMPTypes) > 0
}
