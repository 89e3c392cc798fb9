//go:build e2e

package main_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestStaleTypesOfThePanelAreCaught(t *testing.T) {
	t.Parallel()
	out, err := exec.Command("go", "run", "../openapi", "-check", "docs/api.md").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "make generate") {
		t.Fatalf("types of another document go unnoticed: %v\n%s", err, out)
	}
}

func TestStaleServicesAreCaught(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if out, err := exec.Command("go", "run", ".", "-protos", "-out", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	files, err := filepath.Glob(filepath.Join(dir, "api/rpc/debvisor/v1/*.go"))
	if err != nil || len(files) < 10 {
		t.Fatalf("%d files were made, %v", len(files), err)
	}
	if err := os.WriteFile(files[0], []byte("package debvisorv1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("go", "run", ".", "-check", "-protos", "-out", dir).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "make generate") {
		t.Fatalf("a file that is not what it should be goes unnoticed: %v\n%s", err, out)
	}
}

func TestStaleReferenceIsCaught(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "objects.md")
	if out, err := exec.Command("go", "run", ".", "-out", name).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	page, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	stale := strings.Replace(string(page), "| `cpus` |", "| `cores` |", 1)
	if err := os.WriteFile(name, []byte(stale), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("go", "run", ".", "-check", "-out", name).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "make generate") {
		t.Fatalf("a renamed field goes unnoticed: %v\n%s", err, out)
	}
}
