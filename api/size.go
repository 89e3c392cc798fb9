package api

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Binary size units in bytes (IEC 80000-13).
const (
	KiB int64 = 1 << 10
	MiB int64 = 1 << 20
	GiB int64 = 1 << 30
	TiB int64 = 1 << 40
)

var sizeUnits = []struct {
	name  string
	bytes int64
}{{"TiB", TiB}, {"GiB", GiB}, {"MiB", MiB}, {"KiB", KiB}}

// ParseSize reads a number of bytes with an optional unit. "2G", "2Gi" and "2GiB" are binary, "10GB" is decimal.
// Units may be in lower case, except that "10Gb" is refused because it may mean bits. The result is not negative.
func ParseSize(s string) (int64, error) {
	const allowed = "a number with KiB, MiB, GiB, TiB, or plain bytes"
	text := strings.TrimSpace(s)
	number := strings.TrimRight(text, letters)
	name := text[len(number):]
	if len(name) == 2 && strings.Contains("KMGTP", name[:1]) && name[1] == 'b' {
		return 0, Invalid("", "%q could mean bits", s).Do("write %sB (decimal) or %[1]siB (binary)", name[:1])
	}
	unit := sizeUnit(strings.ToLower(name))
	if number = strings.TrimSpace(number); unit == 0 {
		return 0, Invalid("", "%q is not a size", s).Allow(allowed)
	}
	if n, err := strconv.ParseInt(number, 10, 64); err == nil {
		if n < 0 || n > (1<<62)/unit {
			return 0, Invalid("", "size %q is out of range", s).Allow(allowed)
		}
		return n * unit, nil
	}
	f, err := strconv.ParseFloat(number, 64)
	if err != nil || !(f >= 0 && f*float64(unit) < 1<<62) || strings.ContainsAny(number, "eExXpPnN_") {
		return 0, Invalid("", "%q is not a size", s).Allow(allowed)
	}
	if unit == 1 && f != math.Trunc(f) {
		return 0, Invalid("", "%q is a fraction of a byte", s).Do("add a unit, e.g. %sGiB", number)
	}
	return int64(f * float64(unit)), nil
}

// sizeUnit is the number of bytes in a unit that is written in lower case; 0 if it is none.
func sizeUnit(name string) int64 {
	if name == "" || name == "b" {
		return 1
	}
	power := strings.IndexByte("kmgtp", name[0]) + 1
	switch suffix := name[1:]; {
	case power > 0 && suffix == "b":
		return int64(math.Pow10(3 * power))
	case power > 0 && (suffix == "" || suffix == "i" || suffix == "ib"):
		return 1 << (10 * power)
	}
	return 0
}

// FormatSize writes bytes with the largest binary unit that keeps at least one
// whole unit, with at most one decimal: "1.5 GiB".
func FormatSize(bytes int64) string {
	for _, u := range sizeUnits {
		if bytes >= u.bytes {
			if bytes%u.bytes == 0 {
				return fmt.Sprintf("%d %s", bytes/u.bytes, u.name)
			}
			return fmt.Sprintf("%.1f %s", float64(bytes)/float64(u.bytes), u.name)
		}
	}
	return fmt.Sprintf("%d B", bytes)
}
