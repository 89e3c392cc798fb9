package spec

import (
	"strings"

	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// paintedLine splits a line into its colour, its text and the end of the colour.
var paintedLine = lazy.Regexp(`^(\x1b\[\d+m)?(.*?)(\x1b\[0m)?$`)

// RenderDiff is RenderDiffUncut for a terminal: lines longer than RenderWidth end in an ellipsis.
func RenderDiff(diffs []Difference, color bool) string {
	lines := strings.Split(RenderDiffUncut(diffs, color), "\n")
	for i, whole := range lines {
		parts := paintedLine().FindStringSubmatch(whole)
		if text := []rune(parts[2]); len(text) > RenderWidth {
			lines[i] = parts[1] + string(text[:RenderWidth-1]) + "…" + parts[3]
		}
	}
	return strings.Join(lines, "\n")
}
