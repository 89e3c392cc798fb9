// Package compare lets a caller who may only read find out whether its files are up to date. It returns stored objects with those
// of their confidential values that the caller has sent too. Package confidential says which values those are.
package compare
