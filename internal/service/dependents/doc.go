// Package dependents names, in plans, the objects that a deletion or a rename affects, and what a revert cannot bring back.
// Apply refuses some deletions and updates some names. Every declared reference (package reference) that is left gets a warning.
// See docs/guide/trash.md.
package dependents
