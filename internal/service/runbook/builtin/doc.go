// Package builtin has the built-in runbooks, and chooses the runbook that answers an alert. It is separate from package
// runbook, because the diagnosis needs it too. See docs/guide/runbooks.md.
package builtin
