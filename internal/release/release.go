// Package release holds the version number of this source tree. The packaging scripts read the same file.
package release

import (
	_ "embed" // for VERSION
	"strings"
)

//go:embed VERSION
var file string

// Version returns the version number, e.g. "1.0.0".
func Version() string { return strings.TrimSpace(file) }
