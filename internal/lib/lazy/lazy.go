// Package lazy defers the work of package-level variables to their first use, so that it does not delay every CLI command.
package lazy

import (
	"regexp"
	"sync"
)

// Regexp returns a function that compiles the pattern once. That function panics if the pattern is invalid.
func Regexp(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}
