package api

import (
	"regexp"
	"sync"
)

// lazyRegexp is lazy.Regexp for this package, which imports only the standard library.
func lazyRegexp(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}
