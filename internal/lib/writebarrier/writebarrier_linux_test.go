package writebarrier_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/internal/lib/mounttable"
	"github.com/debvisor/debvisor/internal/lib/writebarrier"
)

func TestOnlyFilesOnSharedFileSystemsNeedABarrier(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, target := range map[string]string{"absolute": dir + "/nas/pool", "relative": "./nas/pool", "loop": "loop"} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	mounts := mounttable.Table{{Point: "/", Type: "ext4"}, {Point: dir + "/nas", Type: "nfs4", Device: "0:52"}}
	want := writebarrier.File{Path: dir + "/nas/pool/disk", Type: "nfs4", Device: "0:52"}
	for pool, shared := range map[string]bool{"nas/pool": true, "absolute": true, "relative": true, "nasal": false, "loop": false} {
		got, ok := writebarrier.Locate(mounts, filepath.Join(dir, pool, "disk"))
		if ok != shared || ok && got != want {
			t.Errorf("%s: got %+v, %t", pool, got, ok)
		}
	}
}

func TestAFileThatCannotBeCheckedIsNotDrained(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/disk", []byte("data"), 0o600); err != nil {
		t.Fatal(err)
	}
	mounts, err := mounttable.Read(os.DirFS("/"))
	if err != nil {
		t.Fatal(err)
	}
	here := mounts.Of(dir).Type
	for name, c := range map[string]struct {
		file    writebarrier.File
		drained bool
	}{
		"idle":       {writebarrier.File{Path: dir + "/disk", Type: here}, true},
		"deleted":    {writebarrier.File{Path: dir + "/deleted", Type: here}, true},
		"unreadable": {writebarrier.File{Path: dir, Type: here}, false},
		"unmounted":  {writebarrier.File{Path: dir + "/deleted", Type: "cifs"}, false},
	} {
		argument, err := json.Marshal([]writebarrier.File{c.file})
		if err != nil {
			t.Fatal(err)
		}
		if err := writebarrier.Main(string(argument)); (err == nil) != c.drained {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestAFailedBarrierIsRepeated(t *testing.T) {
	t.Parallel()
	fixed := filepath.Join(t.TempDir(), "fixed")
	list := func() ([]writebarrier.File, error) { return []writebarrier.File{{Path: "/nas/disk"}}, nil }
	err := writebarrier.Await(t.Context(), []string{"sh", "-c", `test -e "$0"`, fixed}, list, func(error) {
		if err := os.WriteFile(fixed, nil, 0o600); err != nil {
			t.Error(err)
		}
	})
	if _, missing := os.Stat(fixed); err != nil || missing != nil {
		t.Errorf("got %v, %v", err, missing)
	}
}
