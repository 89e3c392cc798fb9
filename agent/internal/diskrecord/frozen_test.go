package diskrecord

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// stoppedNode has only what Open needs.
type stoppedNode struct {
	Node
	dir string
	log hclog.Logger
}

func (n stoppedNode) DataDir() string   { return n.dir }
func (n stoppedNode) Log() hclog.Logger { return n.log }

// Open skips a record that it cannot read, so a node that starts does not prove that its records survived an upgrade.
func TestFrozenRecordsOpenWhole(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"v4", "v5", "v6"} {
		t.Run(version, func(t *testing.T) { checkArchive(t, "../../../e2e/compat/testdata/"+version+"/data.tar.gz") })
	}
}

func checkArchive(t *testing.T, archive string) {
	dir := t.TempDir()
	unpack := exec.Command("tar", "--no-same-owner", "-xzf", archive, "-C", dir, "./disk-records")
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("unpack the frozen records: %v\n%s", err, out)
	}
	k := Open(stoppedNode{dir: dir, log: hclog.New(&hclog.LoggerOptions{Output: t.Output()})})
	checkWhole(t, k.vms)
	checkWhole(t, k.volumes)
	checkWhole(t, k.snapshots)
	checkWhole(t, k.clusters)
}

// checkWhole checks that each file of the folder would be written again unchanged.
func checkWhole[T any](t *testing.T, f folder[T]) {
	t.Helper()
	files, err := os.ReadDir(f.dir)
	if err != nil || len(files) == 0 {
		t.Fatalf("%s has no records: %v", f.dir, err)
	}
	for _, file := range files {
		stored, err := os.ReadFile(filepath.Join(f.dir, file.Name()))
		if err != nil {
			t.Fatal(err)
		}
		read, err := json.Marshal(f.values[file.Name()])
		if err != nil {
			t.Fatal(err)
		}
		if string(read) != string(stored) {
			t.Errorf("today's code reads\n%s\nbut the release wrote\n%s", read, stored)
		}
	}
}
