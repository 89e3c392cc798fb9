package api

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// TimeSpan is a time span as files have it: whole days as "7d", and all others as
// time.ParseDuration reads them, without what is zero at their end: "36h", "1m30s".
func TimeSpan(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= day && d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	text := d.String()
	for _, nothing := range []struct{ after, zero string }{{"m", "0s"}, {"h", "0m"}} {
		if short, ok := strings.CutSuffix(text, nothing.zero); ok && strings.HasSuffix(short, nothing.after) {
			text = short
		}
	}
	return text
}

// ParseTimeSpan reads what TimeSpan writes, and everything that time.ParseDuration reads.
func ParseTimeSpan(text string) (time.Duration, error) {
	const day = 24 * time.Hour
	if days, ok := strings.CutSuffix(text, "d"); ok {
		if n, err := strconv.ParseInt(days, 10, 64); err == nil && n >= 0 && n <= int64(math.MaxInt64/day) {
			return time.Duration(n) * day, nil
		}
	}
	return time.ParseDuration(text)
}
