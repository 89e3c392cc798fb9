// Package dependents names, in plans, the objects that a deletion or a rename affects, and what a revert cannot bring back.
// A reference that a table declares (package fsm) refuses the deletion of its target; mentions.go lists the names that do not.
// See docs/guide/trash.md.
package dependents
