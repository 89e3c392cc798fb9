package main_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestObjectReferenceIsFresh(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("go", "run", ".", "-check").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestGeneratedServicesAreFresh(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("go", "run", ".", "-check", "-protos").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestTypesOfThePanelAreFresh(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("go", "run", "../openapi", "-check", "api/panel/web/src/api/schema.d.ts").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// The reference is read from the source, so a new way to declare a metric could go unnoticed.
func TestMetricsReferenceHasWhatTheDashboardsQuery(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	names, _ := filepath.Glob("../../cmd/debvisor/internal/promexport/*s.go")
	metric, checked := regexp.MustCompile(`[^:\w](debvisor_\w+?)(?:_bucket|_count|_sum)?\b`), 0
	for _, name := range names {
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range metric.FindAllStringSubmatch(string(source), -1) {
			if checked++; !strings.Contains(string(page), "| `"+m[1]+"` |") {
				t.Errorf("%s queries %s, which docs/reference/metrics.md lacks", name, m[1])
			}
		}
	}
	if checked == 0 {
		t.Error("no query was found")
	}
}
