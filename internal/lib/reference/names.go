package reference

import (
	"maps"
	"reflect"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// Names holds the names of one kind that an object mentions.
type Names struct {
	List []string // NAME or TENANT/NAME, sorted

	tenant   string // of the object
	matchers []api.AlertMatcher
}

var queryMatcher = lazy.Regexp(`[{,]\s*(\w+)\s*=\s*["']([^"']*)`)

// NamesIn finds the names of the kind target in an object of a kind.
func NamesIn(kind string, o api.Object, target string) Names {
	n := Names{tenant: o.Head().Tenant}
	for _, f := range Fields(kind) {
		if !f.MayName(target) {
			continue
		}
		for _, value := range valuesAt(reflect.ValueOf(o), f.index) {
			n.add(f, value, target)
		}
	}
	for _, m := range n.matchers {
		if m.Label == alertLabel(target) {
			n.List = append(n.List, m.Values...)
		}
	}
	slices.Sort(n.List)
	n.List = slices.DeleteFunc(slices.Compact(n.List), func(name string) bool { return name == "" })
	return n
}

// Reach reports whether the names can mean objects of a tenant. Those in a cluster-wide object mean every tenant's, unless its
// matchers select some.
func (n Names) Reach(tenant string) bool {
	if tenant == "" {
		return true
	}
	excludes := func(m api.AlertMatcher) bool { return m.Label == api.KindTenant && !m.Accepts(tenant) }
	return (n.tenant == "" || n.tenant == tenant) && !slices.ContainsFunc(n.matchers, excludes)
}

func (n *Names) add(f Field, value any, target string) {
	switch v := value.(type) {
	case string:
		n.addText(f, v, target)
	case map[string]string:
		n.addMap(f, v)
	case api.RoleRule:
		if slices.Contains(v.Kinds, target) || slices.Contains(v.Kinds, "*") {
			n.List = append(n.List, v.Names...)
		}
	}
}

func (n *Names) addText(f Field, text, target string) {
	switch f.Kind {
	case "@matchers":
		n.matchers = append(n.matchers, api.AlertMatchers(nil, []string{text})...)
	case "@query":
		for _, match := range queryMatcher().FindAllStringSubmatch(text, -1) {
			if match[1] == alertLabel(target) {
				n.List = append(n.List, match[2])
			}
		}
	default:
		n.List = append(n.List, text)
	}
}

func (n *Names) addMap(f Field, entries map[string]string) {
	switch {
	case f.Kind == "@matchers":
		n.matchers = append(n.matchers, api.AlertMatchers(entries, nil)...)
	case f.Keys:
		n.List = slices.AppendSeq(n.List, maps.Keys(entries))
	default:
		n.List = slices.AppendSeq(n.List, maps.Values(entries))
	}
}

// alertLabel is the label by which alerts and series name objects of a kind.
func alertLabel(kind string) string {
	if kind == api.KindAlertRule {
		return "rule"
	}
	return kind
}
