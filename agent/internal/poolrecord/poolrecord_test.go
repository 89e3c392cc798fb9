package poolrecord_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"testing"

	"github.com/debvisor/debvisor/agent/internal/poolrecord"
	"github.com/debvisor/debvisor/plugins"
)

const id = "00000001-0000-4000-8000-000000000000"

func FuzzDecode(f *testing.F) {
	f.Add(`{"id":"` + id + `","volume":{"name":"db-root"}}`)
	f.Add(`{"id":"` + id + `","vm":{"settled":true,"pools":[{"name":"etc","path":"/etc"}]}}`)
	f.Add(`{"id":"another"}`)
	f.Fuzz(func(t *testing.T, text string) {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, err := w.Write([]byte(text))
		if err := errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		r, err := poolrecord.Decode(id, packed.Bytes())
		if err == nil && (r.ID != id || r.VM != nil && (r.VM.Name == "" || len(r.VM.Pools) > 0)) {
			t.Errorf("accepted %+v", r)
		}
		if _, err := poolrecord.Decode(id, packed.Bytes()[:packed.Len()-1]); err == nil {
			t.Error("accepted a truncated record")
		}
	})
}

func TestNoRecordIsWrittenBelowAnEmptyMountPoint(t *testing.T) {
	pool := plugins.PoolSpec{Name: "nas", Path: t.TempDir()}
	refusal := poolrecord.Files{}.WriteRecord(t.Context(), pool, id, []byte("record"))
	if written, err := os.ReadDir(pool.Path); refusal == nil || len(written) > 0 || err != nil {
		t.Errorf("got %v, and the files %v (%v)", refusal, written, err)
	}
}
