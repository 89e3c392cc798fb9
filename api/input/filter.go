package input

import (
	"strconv"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/emptyfilter"
)

// emptyFilters refuses filters without entries. They are counted, so that a stored one does not excuse a second.
func (f *findings) emptyFilters(o api.Object) {
	counts := map[string]int{}
	for _, filter := range emptyfilter.Find(o) {
		if filter.Allowed {
			continue
		}
		counts[filter.Path]++
		err := api.Invalid(filter.Field, "is empty, which would match everything").
			Do("add an entry or remove the rule; to match everything, omit this field")
		f.add(err, "empty", filter.Path, strconv.Itoa(counts[filter.Path]))
	}
}
