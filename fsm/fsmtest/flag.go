package fsmtest

import (
	"strings"

	"github.com/debvisor/debvisor/api"
)

// flag is a feature flag of any type, sometimes with a bad percentage or variant.
func (g *Generator) flag() api.Flag {
	f := api.Flag{Meta: g.meta("flag", 3), Enabled: g.chance(2), Description: g.text()}
	variant := ""
	if g.chance(2) {
		value := pick[any](g, false, g.text(), 0.1, map[string]any{"pageSize": 20.0, "tags": []any{"<a>", nil}})
		f.Variants, f.Default, variant = map[string]any{"a": value, "B": value}, "a", pick(g, "B", "B", "B", "c")
	}
	for range g.source.IntN(3) {
		f.Rules = append(f.Rules, api.FlagRule{Tenants: pick(g, nil, []string{"acme"}), Users: pick(g, nil, []string{"ada", "bob"}),
			Attributes: g.labels(), Percent: pick(g, nil, new(0.0), new(12.5), new(100.0), new(101.0)), Variant: variant})
	}
	if g.view.ClusterVersion() >= 3 && g.chance(3) {
		f.Aliases = []string{strings.ToUpper(f.Name)}
	}
	return f
}
