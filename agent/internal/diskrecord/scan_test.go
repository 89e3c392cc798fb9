package diskrecord_test

import (
	"testing"

	"github.com/debvisor/debvisor/fsm"
)

func TestAScanUsesAListingUnlessAnotherScanHasPassedIt(t *testing.T) {
	w := newWorld(t, fsm.Version6)
	stray := uuid(77)
	w.files[stray] = fsm.DefaultPool
	w.check(w.Scan(w.Context(), fsm.DefaultPool, nil))
	listing, err := w.List(w.Context(), fsm.DefaultPool)
	w.check(err)
	delete(w.files, stray)
	w.check(w.Scan(w.Context(), fsm.DefaultPool, listing))
	if len(fsm.UnknownWithID(w.view(), stray)) != 1 {
		t.Fatal("the scan did not report the volume in its listing")
	}
	w.check(w.Scan(w.Context(), fsm.DefaultPool, listing))
	if len(fsm.UnknownWithID(w.view(), stray)) != 0 {
		t.Error("a listing from before the last scan was used")
	}
}
