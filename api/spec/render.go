package spec

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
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
			name, s := inHCL(d.Kind, f.Field)
			text := fmt.Sprintf("    %s = %s", clean(name), show(s, f.After))
			switch {
			case d.Action == Update && f.Before == nil:
				text = fmt.Sprintf("    + %s = %s", clean(name), show(s, f.After))
			case d.Action == Update && f.After == nil:
				text = fmt.Sprintf("    - %s = %s", clean(name), show(s, f.Before))
			case d.Action == Update || d.Action == Rename:
				text = fmt.Sprintf("    ~ %s = %s -> %s", clean(name), show(s, f.Before), show(s, f.After))
			}
			line(&b, "", color, text)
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

// show writes a value as it would stand in a file.
func show(s shape, value json.RawMessage) string {
	if s == secret {
		return "(not shown)"
	}
	var name string
	if s == reference && json.Unmarshal(value, &name) == nil {
		return secretText(name)
	}
	var n int64
	if (s == size || s == duration) && json.Unmarshal(value, &n) == nil {
		if s == size {
			return formatSize(n)
		}
		return api.TimeSpan(time.Duration(n))
	}
	return clean(string(value))
}
