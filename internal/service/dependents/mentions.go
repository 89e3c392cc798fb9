package dependents

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// mention is a way in which the objects of one table name others that need not exist.
type mention struct {
	table  fsm.AnyTable
	effect string // when the name is gone
	names  func(o api.Object, kind string, target *api.Meta) bool
}

func mentionIn[T api.Object](table fsm.AnyTable, effect string, names func(o T, kind string, target *api.Meta) bool) mention {
	return mention{table, effect, func(o api.Object, kind string, target *api.Meta) bool { return names(o.(T), kind, target) }}
}

func mentions() []mention {
	return []mention{
		mentionIn(fsm.Rotations, "alerts still go to that person", func(r *api.Rotation, kind string, m *api.Meta) bool {
			return kind == api.KindUser && slices.Contains(r.Members(), m.Name)
		}),
		mentionIn(fsm.OnCallOverrides, "alerts still go to that person", func(o *api.OnCallOverride, kind string, m *api.Meta) bool {
			return kind == api.KindUser && o.User == m.Name
		}),
		mentionIn(fsm.AlertRoutes, "a route matches the name, not the object", routeNames),
		mentionIn(fsm.Silences, "its matchers compare the name, not the object", silenceNames),
		mentionIn(fsm.AlertRules, "a query matches the name, not the object", func(r *api.AlertRule, kind string, m *api.Meta) bool {
			return strings.Contains(queryPunctuation.Replace(r.Expr), ","+alertLabel(kind)+`="`+m.Name+`"`)
		}),
		mentionIn(fsm.Roles, "its rules apply to the name, not the object", func(r *api.Role, kind string, m *api.Meta) bool {
			return slices.ContainsFunc(r.Rules, func(rule api.RoleRule) bool {
				return slices.Contains(rule.Names, m.Name) && (slices.Contains(rule.Kinds, kind) || slices.Contains(rule.Kinds, "*"))
			})
		}),
		mentionIn(fsm.Flags, "its rules apply to the name, not the object", func(f *api.Flag, kind string, m *api.Meta) bool {
			return slices.ContainsFunc(f.Rules, func(rule api.FlagRule) bool {
				return kind == api.KindUser && slices.Contains(rule.Users, m.Name) || kind == api.KindTenant && slices.Contains(rule.Tenants, m.Name)
			})
		}),
		mentionIn(fsm.PriceBooks, "its price applies to any pool of that name", func(b *api.PriceBook, kind string, m *api.Meta) bool {
			return kind == api.KindPool && slices.ContainsFunc(b.Rates, func(rate api.PriceRate) bool { return rate.Pools[m.Name] != "" })
		}),
		mentionIn(fsm.RecoveryPlans, "check: debvisor replication status", func(p *api.RecoveryPlan, kind string, m *api.Meta) bool {
			return kind == api.KindVM && p.Tenant == m.Tenant && slices.Contains(p.VMs, m.Name) || kind == api.KindPool && p.Pools[m.Name] != ""
		}),
	}
}

// queryPunctuation gives every matcher in a query the form ,label="value".
var queryPunctuation = strings.NewReplacer(" ", "", "\n", "", "\t", "", "'", `"`, "{", ",")

// alertLabel is the label by which alerts and series name objects of a kind.
func alertLabel(kind string) string {
	if kind == api.KindAlertRule {
		return "rule"
	}
	return kind
}

func routeNames(r *api.AlertRoute, kind string, m *api.Meta) bool {
	return matchersName(api.AlertMatchers(r.Match, r.Matchers), kind, m)
}

// silenceNames omits match, which follows a renamed VM.
func silenceNames(s *api.Silence, kind string, m *api.Meta) bool {
	return matchersName(api.AlertMatchers(nil, s.Matchers), kind, m)
}

func matchersName(matchers []api.AlertMatcher, kind string, m *api.Meta) (named bool) {
	for _, matcher := range matchers {
		if matcher.Label == api.KindTenant && m.Tenant != "" && !matcher.Accepts(m.Tenant) {
			return false
		}
		named = named || matcher.Label == alertLabel(kind) && slices.Contains(matcher.Values, m.Name)
	}
	return named
}
