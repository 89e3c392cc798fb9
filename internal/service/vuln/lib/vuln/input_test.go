package vuln_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"testing"
	"testing/fstest"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln"
)

func tarball(t *testing.T, document string) string {
	var packed bytes.Buffer
	compressed := gzip.NewWriter(&packed)
	w := tar.NewWriter(compressed)
	err := w.AddFS(fstest.MapFS{
		"osv/a.json":   {Data: []byte(document)},
		"osv/._a.json": {Data: []byte("metadata of macOS")},
		"README":       {Data: []byte("text")},
	})
	if err := errors.Join(err, w.Close(), compressed.Close()); err != nil {
		t.Fatal(err)
	}
	return packed.String()
}

func TestOnlyAnIntactTarFileBecomesAFeed(t *testing.T) {
	t.Parallel()
	document := advisory("CVE-2026-1", `"modified":"2026-01-01T00:00:00Z",`, affected("Debian:13", "bash", "5.3"))
	intact := tarball(t, document)
	if sources := mustBuild(t, vuln.BuildOptions{}, intact).Sources(); len(sources) != 1 {
		t.Errorf("got the sources %+v, want one", sources)
	}
	const trailerBytes = 8
	for name, file := range map[string]string{
		"truncated":        intact[:len(intact)-3*trailerBytes],
		"wrong checksum":   intact[:len(intact)-trailerBytes] + "checksum",
		"invalid advisory": tarball(t, document[:len(document)/2]),
	} {
		if _, err := build(t, vuln.BuildOptions{}, file); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("%s: got %v, want invalid input", name, err)
		}
	}
}
