package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestBadFilesOfAnAuditStreamAreRefusedWithoutShowingThem(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	wantRefusals := func() {
		t.Helper()
		_, headersErr := readHeaders("headers_file", file)
		_, rootsErr := readRoots("ca_file", file)
		for _, err := range []error{headersErr, rootsErr} {
			if api.CodeOf(err) != api.CodeInvalid || strings.Contains(err.Error(), "token") {
				t.Errorf("got %v, want invalid input without the file's content", err)
			}
		}
	}
	wantRefusals() // it does not exist
	for _, text := range []string{"Bearer token", "Bad Name: token", "Name: token\x7f"} {
		write(text)
		wantRefusals()
	}
	write("\ufeffAuthorization: Bearer a:b\r\nX-Site: east\r\n")
	header, err := readHeaders("headers_file", file)
	if err != nil || header.Get("Authorization") != "Bearer a:b" || header.Get("X-Site") != "east" {
		t.Errorf("a file that Windows saved: got %v, %v", header, err)
	}
}
