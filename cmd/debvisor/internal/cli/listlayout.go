package cli

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

// listLayout has the flags that arrange a list.
type listLayout struct {
	columns []string
	sort    string
}

func (l *listLayout) flags(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&l.columns, "columns", nil, "show only the first column and these columns of -o wide")
	cmd.Flags().StringVar(&l.sort, "sort", "", "sort by this column; a leading - reverses the order")
}

// arranged returns a copy of the noun with the chosen columns and order.
func (n *noun[R]) arranged(a *app, cmd *cobra.Command, l listLayout) (*noun[R], error) {
	out := *n
	if l.sort != "" {
		name, descending := strings.CutPrefix(l.sort, "-")
		by, err := n.columnCalled(cmd, name)
		if err != nil {
			return nil, err
		}
		out.order = func(x, y R) int {
			if descending {
				x, y = y, x
			}
			return compareCells(by.value(a, &x), by.value(a, &y))
		}
	}
	if len(l.columns) == 0 {
		return &out, nil
	}
	if a.structured() {
		return nil, usage(cmd, "--columns applies only to tables")
	}
	a.format = formatWide
	out.columns = slices.Clone(n.columns[:1])
	for _, name := range l.columns {
		c, err := n.columnCalled(cmd, name)
		if err != nil {
			return nil, err
		}
		if c.title != n.columns[0].title {
			out.columns = append(out.columns, c)
		}
	}
	return &out, nil
}

func (n *noun[R]) columnCalled(cmd *cobra.Command, name string) (column[R], error) {
	typed := func(title string) string { return strings.ReplaceAll(strings.ToLower(title), " ", "-") }
	var names []string
	for _, c := range n.columns {
		if typed(c.title) == typed(name) {
			return c, nil
		}
		names = append(names, typed(c.title))
	}
	return column[R]{}, usage(cmd, "unknown column %q (allowed: %s)", name, strings.Join(names, ", "))
}

// compareCells orders numbers, sizes and durations by value, after all other text.
func compareCells(x, y string) int {
	return cmp.Or(cmp.Compare(cellAmount(x), cellAmount(y)), strings.Compare(x, y))
}

func cellAmount(cell string) float64 {
	cell = strings.ReplaceAll(cell, " ", "")
	if span, err := time.ParseDuration(withoutDays(cell)); err == nil {
		return span.Seconds()
	}
	number := strings.TrimRight(cell, "KMGTPiB%")
	amount, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return math.Inf(-1)
	}
	if unit, err := api.ParseSize("1" + cell[len(number):]); err == nil {
		return amount * float64(unit)
	}
	return amount
}
