package service

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/emptyfilter"
)

// EmptySelector is a label without a value in a selector. api.MatchLabels takes it for every object that lacks the label.
type EmptySelector struct{ Field, Label string }

// String describes the problem.
func (e EmptySelector) String() string {
	return fmt.Sprintf("the selector %s has an empty value for %q, which matches everything without that label", e.Field, e.Label)
}

// EmptySelectors searches the selector fields that the kind's descriptor names.
func EmptySelectors(kind string, o api.Object) (found []EmptySelector) {
	k, _ := api.LookupKind(kind)
	for _, field := range k.Selectors() {
		for _, label := range emptyfilter.Labels(o, field) {
			found = append(found, EmptySelector{field, label})
		}
	}
	return found
}

// CheckSelectors refuses an empty value in a selector, unless the stored object has it too: an old mistake must not block an
// unrelated edit. before may be nil.
func CheckSelectors(kind string, before, after api.Object) error {
	for _, empty := range EmptySelectors(kind, after) {
		if !slices.Contains(EmptySelectors(kind, before), empty) {
			return api.Invalid(empty.Field, "has an empty value for %q, which would match everything without that label", empty.Label).
				Do("give the label a value, here and on the objects to select")
		}
	}
	return nil
}

// CheckLabels refuses a reserved label that the stored object does not have with the same value. before may be nil.
func CheckLabels(before api.Object, labels map[string]string) error {
	var stored map[string]string
	if before != nil {
		stored = before.Head().Labels
	}
	for _, label := range api.ReservedLabels() {
		value, has := labels[label]
		old, had := stored[label]
		if has && (!had || old != value) {
			return api.Invalid("labels", "%s is reserved; only the cluster sets it", label).Do("remove that label")
		}
	}
	return nil
}
