//go:build !linux

package cli

import "context"

// checkHost says that nodes run on Linux only.
func checkHost(context.Context, examination) []check {
	return []check{{Name: "host", State: checkSkipped, Detail: "nodes run on Linux only"}}
}

// missingParts is empty: the client commands need nothing embedded.
func missingParts() []string { return nil }
