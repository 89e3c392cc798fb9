// Package emptyfilter finds lists and maps that restrict a rule, but were written without entries. The cluster reads such a
// filter as if it were omitted, so the rule applies to everything.
package emptyfilter

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// filters has the JSON paths of each kind's filters, without list indexes. Those that Validate requires need no entry.
var filters = map[string]struct{ refused, allowed []string }{
	api.KindAlertRoute:     {allowed: []string{"match"}},
	api.KindAlertRule:      {refused: []string{"vms", "nodes"}},
	api.KindComplianceRule: {refused: []string{"tenants"}},
	api.KindDevicePool:     {refused: []string{"models", "addresses"}},
	api.KindFirewall:       {refused: []string{"rules.cidrs", "rules.groups"}, allowed: []string{"rules.ports", "rules.icmp_types"}},
	api.KindFlag:           {refused: []string{"rules.tenants", "rules.users", "rules.attributes"}},
	api.KindHostConfig:     {allowed: []string{"nodes"}},
	api.KindJob:            {allowed: []string{"host.nodes"}},
	api.KindNetwork:        {allowed: []string{"ranges"}},
	api.KindNodeCost:       {refused: []string{"nodes"}},
	api.KindOIDC:           {allowed: []string{"grants.tenants"}},
	api.KindPlugin:         {allowed: []string{"nodes"}},
	api.KindPool:           {allowed: []string{"nodes"}},
	api.KindRole: {refused: []string{"rules.names", "rules.labels", "rules.addresses"},
		allowed: []string{"tenants", "rules.windows"}},
	api.KindServiceCertificate: {allowed: []string{"nodes"}},
	api.KindSoftwareLicense:    {refused: []string{"nodes"}},
	api.KindUser:               {allowed: []string{"tenants", "addresses"}},
	api.KindVM:                 {allowed: []string{"placement.nodes"}},
}

var listIndex = regexp.MustCompile(`\[\d+\]`)

// IsFilter reports whether a field of a kind, e.g. rules[0].users, is a filter.
func IsFilter(kind, field string) bool {
	path := listIndex.ReplaceAllString(field, "")
	return slices.Contains(filters[kind].refused, path) || slices.Contains(filters[kind].allowed, path)
}

// Filter is a filter that is present and has no entries.
type Filter struct {
	Field   string // e.g. rules[0].users
	Path    string // e.g. rules.users
	Allowed bool   // the API promises that empty means all

	value reflect.Value
}

// Omit removes the filter from its object.
func (f Filter) Omit() { f.value.SetZero() }

// Find lists the empty filters of an object.
func Find(o api.Object) (found []Filter) {
	kind := kindOfType[reflect.TypeOf(o)]
	for _, path := range slices.Concat(filters[kind].refused, filters[kind].allowed) {
		walk(reflect.ValueOf(o), path, "", func(field string, value reflect.Value) {
			if !value.IsNil() && value.Len() == 0 {
				found = append(found, Filter{field, path, slices.Contains(filters[kind].allowed, path), value})
			}
		})
	}
	return found
}

var kindOfType = func() map[reflect.Type]string {
	kinds := map[reflect.Type]string{}
	for name := range filters {
		kind, _ := api.LookupKind(name)
		kinds[reflect.TypeOf(kind.New())] = name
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
