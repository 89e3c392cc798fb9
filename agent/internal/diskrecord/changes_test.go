package diskrecord_test

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/fsm"
)

func (w *world) recordFiles() map[string]string {
	files := map[string]string{}
	w.check(filepath.WalkDir(w.dir, func(path string, _ fs.DirEntry, err error) error {
		text, _ := os.ReadFile(path)
		files[path] = string(text)
		return err
	}))
	return files
}

func TestFollowingAnEditWritesWhatACompleteSyncWould(t *testing.T) {
	t.Parallel()
	w := newWorld(t, fsm.VersionMax)
	synced, before := w.view(), w.recordFiles()
	vm := *w.vm("db")
	vm.CPUs = 2
	w.must(fsm.VMs.Put(&vm))
	if !w.Follow(synced, w.view()) {
		t.Fatal("an edit needs a complete sync")
	}
	followed := w.recordFiles()
	w.check(w.Sync(w.Context()))
	if maps.Equal(before, followed) || !maps.Equal(followed, w.recordFiles()) {
		t.Errorf("got %v, want %v", followed, w.recordFiles())
	}
	w.setDisks("root", "data")
	if w.Follow(synced, w.view()) {
		t.Error("a new disk needs no complete sync")
	}
}
