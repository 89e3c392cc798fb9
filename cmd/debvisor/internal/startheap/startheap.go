// Package startheap postpones the first garbage collection of the program that imports it.
//
// The initialization of the dependencies allocates more than the runtime's first limit of 4 MiB, and two collections during it took a
// third of a short command's CPU time. That is over before main runs, so this package acts in its own initialization.
package startheap

import (
	"runtime"
	_ "unsafe" // for go:linkname
)

const (
	defaultPercent = 100
	startPercent   = 400 // the first limit grows with it, to 16 MiB
)

// setGCPercent is debug.SetGCPercent. Go initializes packages after their imports and otherwise by name, so an importer of
// runtime/debug would run after the first collection has begun.
//
//go:linkname setGCPercent runtime/debug.setGCPercent
func setGCPercent(percent int32) (previous int32)

var _ = postpone()

// postpone leaves a value of GOGC as it is.
func postpone() runtime.Cleanup {
	if !replacePercent(defaultPercent, startPercent) {
		return runtime.Cleanup{}
	}
	garbage := new(*byte) // with a pointer, it shares no allocation with live objects
	return runtime.AddCleanup(garbage, func(percent int32) { replacePercent(startPercent, percent) }, int32(defaultPercent))
}

// replacePercent keeps a setting that somebody else has made, such as the agent.
func replacePercent(from, to int32) bool {
	found := setGCPercent(to)
	if found != from {
		setGCPercent(found)
	}
	return found == from
}
