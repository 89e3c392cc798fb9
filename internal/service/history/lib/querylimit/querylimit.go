// Package querylimit bounds the cost of a PromQL query before it runs. The engine counts only the samples that it holds,
// and notices a timeout or a cancellation only between two series.
package querylimit

import (
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/strutil"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/series"
)

// Limits of what the engine does before, or without, counting samples.
const (
	regexpSizeMax  = 2 * series.ExprBytesMax // of all regular expressions of a query, with their repetitions written out
	labelCallsMax  = 8                       // of label_replace, label_join and count_values
	labelGrowthMax = 8                       // by which these calls together can multiply a label's length
	labelTextMax   = 512                     // bytes of the names and texts that they add
)

// Check refuses a parsed query that is too expensive for its time range. The error has the code api.CodeLimit.
func Check(statement *parser.EvalStmt) error {
	if err := checkSteps(statement); err != nil {
		return err
	}
	return checkLabels(statement)
}

// TooManySamples is the error of a query that exceeds series.SamplesMax.
func TooManySamples() error {
	return api.Errorf(api.CodeLimit, "the query needs more than the limit of %d samples", series.SamplesMax).
		Do("select fewer series, a shorter time range or a longer step")
}

// CheckText bounds a query before it is parsed, because parsing compiles its regular expressions.
func CheckText(field, expr string) error {
	if len(expr) > series.ExprBytesMax {
		return api.Invalid(field, "has %d bytes", len(expr)).Allow("at most %d", series.ExprBytesMax)
	}
	var item parser.Item
	size := 0
	for lexer := parser.Lex(expr); item.Typ != parser.EOF && item.Typ != parser.ERROR; lexer.NextItem(&item) {
		if text, err := strutil.Unquote(item.Val); item.Typ == parser.STRING && err == nil {
			if re, err := syntax.Parse(text, syntax.Perl); err == nil {
				size += regexpSize(re)
			}
		}
	}
	if size > regexpSizeMax {
		return api.Errorf(api.CodeLimit, "the regular expressions of the query expand beyond the limit of %d", regexpSizeMax)
	}
	return nil
}

func regexpSize(re *syntax.Regexp) int {
	size := 1 + len(re.Rune)
	for _, sub := range re.Sub {
		size += regexpSize(sub)
	}
	if re.Op == syntax.OpRepeat {
		size *= max(re.Min, re.Max, 1) // the parser bounds nested repetitions
	}
	return size
}

// checkLabels bounds the labels that a query makes. count_values makes a series of each value, so it is only for one instant.
func checkLabels(statement *parser.EvalStmt) (err error) {
	calls, growth, text := 0, 1, 0
	literal := func(e parser.Expr) string {
		for p, ok := e.(*parser.ParenExpr); ok; p, ok = e.(*parser.ParenExpr) {
			e = p.Expr
		}
		return e.String()
	}
	parser.Inspect(statement.Expr, func(node parser.Node, path []parser.Node) error {
		switch n := node.(type) {
		case *parser.AggregateExpr:
			if n.Op != parser.COUNT_VALUES {
				break
			}
			calls, text = calls+1, text+len(literal(n.Param))
			if statement.Interval > 0 || slices.ContainsFunc(path, func(n parser.Node) bool { _, ok := n.(*parser.SubqueryExpr); return ok }) {
				err = api.Errorf(api.CodeLimit, "count_values is limited to instant queries, outside subqueries")
			}
		case *parser.Call:
			if n.Func.Name != "label_replace" && n.Func.Name != "label_join" {
				break
			}
			factor := len(n.Args) - 3
			if n.Func.Name == "label_replace" {
				factor = strings.Count(literal(n.Args[2]), "$")
			}
			calls, text = calls+1, text+len(literal(n.Args[1]))+len(literal(n.Args[2]))
			growth = min(growth*max(1, factor), labelGrowthMax+1)
		}
		return nil
	})
	if calls > labelCallsMax || growth > labelGrowthMax || text > labelTextMax {
		return api.Errorf(api.CodeLimit, "the query creates more labels than the limit allows").
			Allow("%d calls of label_replace, label_join and count_values, which add %d bytes and repeat a label %d times", labelCallsMax,
				labelTextMax, labelGrowthMax)
	}
	return err
}
