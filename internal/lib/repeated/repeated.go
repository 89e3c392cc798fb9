// Package repeated recognizes a failure that another full copy would only repeat.
package repeated

import (
	"regexp"

	"github.com/debvisor/debvisor/api"
)

// field marks the errors of Final.
const field = "attempt"

// figures are UUIDs, times, ports and offsets, which differ between two occurrences of one failure.
var figures = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f-]{27}|\b\d[\d.:TZ-]*`)

// Same reports whether two attempts have failed in the same way. Either error may be nil.
func Same(a, b *api.Error) bool {
	if a == nil || b == nil {
		return false
	}
	return a.Code == b.Code && a.Key == b.Key && essence(a) == essence(b)
}

func essence(e *api.Error) string {
	return figures.ReplaceAllString(api.CleanText(e.Message, api.TextLengthMax), "")
}

// Final returns the error of a task that ends because e has repeated.
func Final(e *api.Error) *api.Error {
	final := *e
	final.Code = api.CodeConflict
	final.Field = field
	final.Next = "two attempts failed in this way, so the data is not copied again; fix the cause, and then retry"
	return &final
}

// IsFinal reports whether e, which may be nil, comes from Final.
func IsFinal(e *api.Error) bool { return e != nil && e.Code == api.CodeConflict && e.Field == field }
