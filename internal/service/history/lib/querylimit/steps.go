package querylimit

import (
	"cmp"
	"time"

	"github.com/prometheus/prometheus/promql/parser"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/series"
)

// DefaultStep is the step of a subquery that names none.
const DefaultStep = time.Minute

const (
	// operationsMax bounds the work for one series, which cannot be interrupted. An operation reads one sample of a range.
	operationsMax = 100_000_000
	sortCost      = 10 // operations for each sample that a function sorts

	// A range selector reads hourly points, unless it is so short that finer ones are no more than finePointsMax.
	finePointsMax   = 720
	storedPointsMax = 2 * 400 * 24 // twice the retention of hourly points
)

// checkSteps bounds the steps of subqueries, for which the engine allocates memory before it counts samples, and the work of
// functions over ranges, which read their whole range again at each step.
func checkSteps(statement *parser.EvalStmt) error {
	var steps, operations float64
	parser.Inspect(statement.Expr, func(node parser.Node, path []parser.Node) error {
		count := evaluations(statement, path)
		steps = max(steps, count)
		operations += count * rangePoints(node) * sampleCost(path)
		return nil
	})
	if steps > series.SamplesMax {
		return TooManySamples()
	}
	if operations > operationsMax {
		return api.Errorf(api.CodeLimit, "the query needs %.0f operations for each series, more than the limit of %d", operations, operationsMax).
			Do("use shorter ranges or longer steps, or do not nest subqueries")
	}
	return nil
}

// evaluations is the number of instants at which the expression below path is evaluated.
func evaluations(statement *parser.EvalStmt, path []parser.Node) float64 {
	seconds := statement.End.Sub(statement.Start).Seconds()
	step := statement.Interval
	for _, node := range path {
		if sub, ok := node.(*parser.SubqueryExpr); ok {
			seconds += sub.Range.Seconds()
			step = cmp.Or(sub.Step, DefaultStep)
		}
	}
	return max(1, seconds/stepSeconds(step))
}

// stepSeconds rounds a step as the engine does.
func stepSeconds(step time.Duration) float64 {
	return max(step.Truncate(time.Millisecond), time.Millisecond).Seconds()
}

// rangePoints is the most samples that one series has in a range, or 0 if the node is no range.
func rangePoints(node parser.Node) float64 {
	switch n := node.(type) {
	case *parser.SubqueryExpr:
		return n.Range.Seconds() / stepSeconds(cmp.Or(n.Step, DefaultStep))
	case *parser.MatrixSelector:
		return min(n.Range.Minutes(), max(finePointsMax, n.Range.Hours()), storedPointsMax)
	}
	return 0
}

// sampleCost is the number of operations that the innermost function of path needs for each sample.
func sampleCost(path []parser.Node) float64 {
	name := ""
	for _, node := range path {
		if call, ok := node.(*parser.Call); ok {
			name = call.Func.Name
		}
	}
	if name == "quantile_over_time" || name == "mad_over_time" {
		return sortCost
	}
	return 1
}
