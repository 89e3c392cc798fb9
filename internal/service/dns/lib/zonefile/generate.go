package zonefile

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// generate expands BIND's directive "$GENERATE START-STOP[/STEP] NAME [TTL] [IN] TYPE VALUE".
func (r *reader) generate(e entry) error {
	if len(e.fields) < 5 {
		return invalid("$GENERATE is incomplete").Allow("e.g. $GENERATE 1-50 host$ A 192.0.2.$")
	}
	start, stop, step, err := parseRange(e.fields[1])
	if err != nil {
		return err
	}
	fields := e.fields[2:]
	if last := fields[len(fields)-1]; strings.HasPrefix(last, `"`) { // quotes enclose a value of several fields
		fields[len(fields)-1] = strings.ReplaceAll(last[1:len(last)-1], `\"`, `"`)
	}
	template := strings.Join(fields, " ")
	defer func(owner string) { r.owner = owner }(r.owner)
	for n := start; n <= stop; n += step {
		line, err := substitute(template, n)
		if err != nil {
			return err
		}
		r.bytes += len(template)
		generated := entry{line: e.line}
		if err := generated.scan(line); err != nil {
			return err
		}
		if err := r.readRecord(generated); err != nil {
			return err
		}
	}
	return nil
}

func parseRange(text string) (start, stop, step int64, err error) {
	bounds, stride, _ := strings.Cut(text, "/")
	first, last, _ := strings.Cut(bounds, "-")
	start, startErr := strconv.ParseInt(first, 10, 64)
	stop, stopErr := strconv.ParseInt(last, 10, 33)
	step, stepErr := strconv.ParseInt(cmp.Or(stride, "1"), 10, 32)
	if cmp.Or(startErr, stopErr, stepErr) != nil || stop < start || step < 1 {
		return 0, 0, 0, invalid("$GENERATE has the invalid range %.40q", text).Allow("START-STOP or START-STOP/STEP, e.g. 1-254")
	}
	if count := (stop-start)/step + 1; count > GenerateMax {
		return 0, 0, 0, api.Errorf(api.CodeLimit, "$GENERATE would create %d records", count).Allow("at most %d", GenerateMax)
	}
	return start, stop, step, nil
}

// substitute replaces $ and ${OFFSET,WIDTH,BASE} with a number. \$ and $$ stand for a dollar sign.
func substitute(template string, n int64) (string, error) {
	var line strings.Builder
	for rest := template; rest != ""; {
		size := 1
		switch {
		case strings.HasPrefix(rest, "$$"):
			size = 2
			line.WriteString(`\$`)
		case strings.HasPrefix(rest, "${"):
			modifier, _, closed := strings.Cut(rest[2:], "}")
			number, ok := formatNumber(n, modifier)
			if !ok || !closed {
				return "", invalid("$GENERATE has the invalid modifier %.40q", modifier).Allow("${OFFSET,WIDTH,BASE}, e.g. ${0,3,d}")
			}
			size = len("${}") + len(modifier)
			line.WriteString(number)
		case rest[0] == '$':
			line.WriteString(strconv.FormatInt(n, 10))
		case rest[0] == '\\':
			size = min(len(rest), 2)
			line.WriteString(rest[:size])
		default:
			line.WriteByte(rest[0])
		}
		rest = rest[size:]
	}
	return line.String(), nil
}

func formatNumber(n int64, modifier string) (text string, ok bool) {
	offsetText, rest, _ := strings.Cut(modifier, ",")
	widthText, base, _ := strings.Cut(rest, ",")
	offset, offsetErr := strconv.ParseInt(offsetText, 10, 32)
	width, widthErr := strconv.ParseUint(cmp.Or(widthText, "0"), 10, 7)
	n += offset
	if offsetErr != nil || widthErr != nil || n < 0 {
		return "", false
	}
	switch base {
	case "", "d", "o", "x", "X":
		return fmt.Sprintf("%0*"+cmp.Or(base, "d"), width, n), true
	case "n", "N": // reversed nibbles, as in ip6.arpa; the width includes the dots
		digits := strings.Split(fmt.Sprintf("%0*x", (width+1)/2, n), "")
		slices.Reverse(digits)
		text = strings.Join(digits, ".")
		if len(text) < int(width) {
			text += "."
		}
		return text, true
	}
	return "", false
}
