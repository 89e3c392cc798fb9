package lint_test

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestTheFilesInTheMapExist(t *testing.T) {
	t.Parallel()
	root := os.DirFS(repositoryRoot(t))
	page, err := fs.ReadFile(root, "docs/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	table := regexp.MustCompile(`(?s)## Files by feature.*?---\|\n(.*?)\n\n`).FindSubmatch(page)
	if table == nil {
		t.Fatal("docs/architecture.md has no table of files by feature")
	}
	for row := range strings.Lines(string(table[1])) {
		cells := strings.Split(row, "|")[2:]
		for i, dir := range []string{"fsm/", "api/httpd/", "cmd/debvisor/internal/cli/"} {
			for name := range strings.FieldsSeq(cells[i]) {
				pattern := dir + strings.Trim(name, "`,") + ".go"
				files, err := fs.Glob(root, pattern)
				if err != nil || len(files) == 0 {
					t.Errorf("no file matches %s: %v", pattern, err)
				}
			}
		}
	}
}
