//go:build e2e

package panel_test

import (
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestFormsWorkInABrowser checks the form of every writable kind for accessibility, and creates, saves unchanged, edits and
// deletes an object with it. It also edits objects that someone else changes at the same time.
func TestFormsWorkInABrowser(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{Nodes: 1})
	addStandbyRegion(t, c)
	browse(t, c, "forms.mjs", shots(t, "forms"))
}

// TestEverydayFormsInABrowser uses the pickers for VMs, schedules, shares, bridges and metrics, the tables of rules and records,
// and the warnings and plans of common changes.
func TestEverydayFormsInABrowser(t *testing.T) {
	t.Parallel()
	needs(t)
	browse(t, harness.Start(t, harness.Options{}), "formseveryday.mjs", shots(t, "everyday"))
}
