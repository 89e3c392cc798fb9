package spec

import (
	"fmt"
	"strings"
)

// RenderWidth is how many characters a line of a rendered difference has at
// most.
const RenderWidth = 80

const (
	green  = "\x1b[32m"
	yellow = "\x1b[33m"
	red    = "\x1b[31m"
	plain  = "\x1b[0m"
)

// RenderDiffUncut writes differences for people: "+" what is created, "~" what is
// updated, "-" what is deleted, then how many of each. What does not change is
// only counted. Characters that could steer a terminal are escaped, and
// password hashes are not shown.
func RenderDiffUncut(diffs []Difference, color bool) string {
	var b strings.Builder
	counts := map[string]int{}
	for _, d := range diffs {
		counts[d.Action]++
		if d.Action == None {
			continue
		}
		sign, paint := signOf(d.Action)
		line(&b, paint, color, fmt.Sprintf("%s %s %s", sign, d.Kind, clean(d.Key)))
		if d.Note != "" {
			line(&b, "", color, "    "+d.Note)
		}
		for _, f := range d.Fields {
			line(&b, "", color, "    "+RenderField(d.Kind, d.Action, f))
		}
		b.WriteByte('\n')
	}
	renames := ""
	if counts[Rename] > 0 {
		renames = fmt.Sprintf(" %d to rename,", counts[Rename])
	}
	line(&b, "", color, fmt.Sprintf("%d to create,%s %d to update, %d to delete, %d unchanged.",
		counts[Create], renames, counts[Update], counts[Delete], counts[None]))
	return b.String()
}

func signOf(action string) (sign, paint string) {
	switch action {
	case Create:
		return "+", green
	case Delete:
		return "-", red
	}
	return "~", yellow
}

func line(b *strings.Builder, paint string, color bool, s string) {
	if color && paint != "" {
		s = paint + s + plain
	}
	b.WriteString(s + "\n")
}
