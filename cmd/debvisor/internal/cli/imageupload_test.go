//go:build linux

package cli

import (
	"bytes"
	"compress/gzip"
	"strings"
	"testing"
)

func TestUploadAcceptsOnlyTheFileOfTheImage(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	file := func(content string) string { return " --file " + writeIn(t, t.TempDir(), "disk", content) }
	disk := strings.Repeat("\x00", 510) + "\x55\xaa" + strings.Repeat("\x00", 1<<20-512)
	var packed bytes.Buffer // longer than the stored file
	w, _ := gzip.NewWriterLevel(&packed, gzip.NoCompression)
	if _, err := w.Write([]byte(disk)); err != nil || w.Close() != nil {
		t.Fatal("cannot pack the disk")
	}
	u.must("image create plain --format raw" + file(disk))
	u.must("image create packed" + file(packed.String()))
	for name, source := range map[string]string{"plain": disk, "packed": packed.String()} {
		u.must("image upload " + name + file(source))
		for _, other := range []string{"x" + source[1:], source + "x", source[1:], ""} {
			u.exits(statusError, "image upload "+name+file(other), name)
		}
	}
}
