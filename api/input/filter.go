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
		counts[filter.Path]++
		f.add(emptyfilter.Refusal(filter.Field), "empty", filter.Path, strconv.Itoa(counts[filter.Path]))
	}
}
