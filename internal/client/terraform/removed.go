package terraform

import (
	"strings"

	"github.com/debvisor/debvisor/api/spec"
)

// removedItems names the list items that an update removes. Terraform's own plan goes by index, and may show the last item instead.
func removedItems(d spec.Difference) (lines []string) {
	for _, f := range d.Fields {
		identifies := strings.HasSuffix(f.Field, "].name") || strings.HasSuffix(f.Field, "].mac")
		if identifies && len(f.After) == 0 {
			list := f.Field[:strings.LastIndex(f.Field, "[")]
			lines = append(lines, "Removes "+spec.AttributeName(d.Kind, list)+" "+string(f.Before))
		}
	}
	return lines
}
