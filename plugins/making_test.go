//go:build linux

package plugins_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/plugins"
)

// TestWhatIsBeingMadeIsAbandonedOnceItsMakerHasLetGo; that the end of its process lets go is
// shown by adapters, whose processes are killed.
func TestWhatIsBeingMadeIsAbandonedOnceItsMakerHasLetGo(t *testing.T) {
	t.Parallel()
	here := plugins.Making{Dir: filepath.Join(t.TempDir(), "own")}
	notes := func() int {
		t.Helper()
		entries, err := os.ReadDir(here.Dir)
		if err != nil {
			t.Fatal(err)
		}
		return len(entries)
	}
	if here.Abandoned("new-1") {
		t.Error("what nobody ever made is abandoned")
	}
	for range 2 { // the second time over what is left of the first
		done, err := here.Begin("new-1")
		if err != nil {
			t.Fatal(err)
		}
		if here.Abandoned("new-1") || here.Abandoned("new-2") {
			t.Error("it is abandoned while it is being made")
		}
		done(true)
		if !here.Abandoned("new-1") {
			t.Error("it is not abandoned, and something is left of it")
		}
	}
	done, err := here.Begin("new-2")
	if err != nil {
		t.Fatal(err)
	}
	old := time.Now().Add(-25 * time.Hour)
	for _, name := range []string{"new-1", "new-2"} {
		if err := os.Chtimes(filepath.Join(here.Dir, ".making-"+name), old, old); err != nil {
			t.Fatal(err)
		}
	}
	if err := here.Clean(); err != nil || notes() != 1 || here.Abandoned("new-1") {
		t.Errorf("%d notes are left, want that of what is being made: %v", notes(), err)
	}
	if done(false); notes() != 0 {
		t.Error("the note of what was made stays")
	}
}

// Between fork and exec, a child process has a copy of every descriptor.
func TestAStartingProcessHidesNothingThatIsAbandoned(t *testing.T) {
	t.Parallel()
	here := plugins.Making{Dir: t.TempDir()}
	var children sync.WaitGroup
	defer children.Wait()
	var ended atomic.Bool
	children.Go(func() {
		defer ended.Store(true)
		for range 50 {
			if err := exec.Command("true").Run(); err != nil {
				t.Error(err)
			}
		}
	})
	for !ended.Load() {
		done, err := here.Begin("new")
		if err != nil {
			t.Fatal(err)
		}
		done(true)
		for range 2 { // the first check locks the note too
			if !here.Abandoned("new") {
				t.Fatal("it is not abandoned")
			}
		}
	}
}
