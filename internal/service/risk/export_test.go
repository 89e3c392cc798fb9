package risk

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
)

// Narrow reports whether a large cluster begins to compare a plan in only a part of itself.
func Narrow(plan *service.Plan) bool { return !scopeOf(plan, false).whole }

// LostDisks reports whether a plan is about a stopped VM that needs a recovery.
func LostDisks(plan *service.Plan) bool { return scopeOf(plan, false).volumes }

// Compare returns the risks of a plan.
func Compare(reader service.Caller, plan *service.Plan, whole bool) []api.Risk {
	return compare(reader, plan, whole).risks
}
