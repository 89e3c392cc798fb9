package lint

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"io"
	"os/exec"
	"slices"
)

// FilesAt reads the Go and panel sources of a commit, without tests.
func FilesAt(root, commit string) ([]*File, error) {
	out, err := exec.Command("git", "-C", root, "archive", commit, "*.go", "*.ts", "*.svelte", ":!*_test.go", ":!*/testdata/*").Output()
	if err != nil {
		return nil, fmt.Errorf("git archive %s: %w", commit, err)
	}
	var files []*File
	archive := tar.NewReader(bytes.NewReader(out))
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		source, err := io.ReadAll(archive)
		if err != nil {
			return nil, err
		}
		f, err := NewFile(header.Name, source)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
}

// Added returns the findings that a release did not have. Each released one excuses one with the same text, preferably in the
// same file, so code may move.
func Added(released, now []Finding) []Finding {
	released = slices.Clone(released)
	now = slices.Clone(now)
	for _, moved := range []bool{false, true} {
		now = slices.DeleteFunc(now, func(f Finding) bool {
			i := slices.IndexFunc(released, func(old Finding) bool { return old.Text == f.Text && (moved || old.File == f.File) })
			if i >= 0 {
				released = slices.Delete(released, i, i+1)
			}
			return i >= 0
		})
	}
	return now
}

// IndexNames finds lookups by ID that spell out the name of the index.
func IndexNames(files []*File) (found []Finding) {
	for _, f := range slices.DeleteFunc(goFiles(files), (*File).Test) {
		ast.Inspect(f.Syntax, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok && len(call.Args) > 1 && isLiteral(call.Args[1], `"id_of"`) {
				found = append(found, f.finding(n.Pos(), "use fsm.IndexObjectID, because a misspelled index name panics"))
			}
			return true
		})
	}
	return found
}
