package poolrecord_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/agent/internal/poolrecord"
	"github.com/debvisor/debvisor/plugins"
)

// A shared pool outlives the release that wrote its records, and they may be all that is left of a VM's definition.
func TestFrozenRecordsOpenWhole(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"v5", "v6"} {
		t.Run(version, func(t *testing.T) { checkArchive(t, "../../../e2e/compat/testdata/"+version+"/pool.tar.gz") })
	}
}

func checkArchive(t *testing.T, archive string) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	pool := plugins.PoolSpec{Path: t.TempDir()}
	must(exec.Command("tar", "--no-same-owner", "-xzf", archive, "-C", pool.Path).Run())
	files, err := os.ReadDir(filepath.Join(pool.Path, "records"))
	if err != nil || len(files) == 0 {
		t.Fatalf("the pool has no records: %v", err)
	}
	for _, file := range files {
		id := file.Name()
		packed, err := poolrecord.Files{}.ReadRecords(t.Context(), pool, []string{id})
		must(err)
		record, err := poolrecord.Decode(id, packed[id])
		must(err)
		read, err := json.Marshal(record)
		must(err)
		reader, err := gzip.NewReader(bytes.NewReader(packed[id]))
		must(err)
		stored, err := io.ReadAll(reader)
		must(err)
		if record.VM == nil || !bytes.Equal(read, bytes.TrimSpace(stored)) {
			t.Errorf("today's code reads\n%s\nbut the release wrote\n%s", read, stored)
		}
	}
}
