package lint_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/lint"
)

// wantFinding expects one finding that contains a text, or none if the text is empty.
func wantFinding(t *testing.T, subject string, found []lint.Finding, text string) {
	t.Helper()
	if len(found) != min(len(text), 1) || !strings.Contains(fmt.Sprint(found), text) {
		t.Errorf("%s: got %v, want %q", subject, found, text)
	}
}

func TestEveryInternalPackageNeedsAnOwner(t *testing.T) {
	t.Parallel()
	// In each chain, a package imports the next one.
	for chain, want := range map[string]string{
		"internal/service/a/lib/x internal/service/b/lib/y internal/lib/z api": "",
		"internal/service/a fsm":                    "",
		"internal/loose api":                        "has no owner",
		"internal/lib/x internal/service/a/lib/y":   "belongs to no feature",
		"internal/lib/x api/input fsm":              "reaches fsm",
		"internal/service/a/lib/x cluster/place":    "reaches cluster/place",
		"internal/service/a/lib/x agent":            "reaches agent",
		"internal/service/a/lib/x internal/service": "reaches internal/service",
	} {
		names := strings.Fields(chain)
		var packages []lint.Package
		for i, imported := range names[1:] {
			packages = append(packages, lint.Package{ImportPath: lint.Module + "/" + names[i], Imports: []string{lint.Module + "/" + imported}})
		}
		wantFinding(t, chain, lint.Owners(packages), want)
	}
}

func TestTheRoutesOfHTTPDOnlyShrink(t *testing.T) {
	t.Parallel()
	const old = "handle(s, route{}, (*exchange).old);"
	for body, want := range map[string]string{
		old:       "",
		old + old: "old serves a new route",
		old + "handle[in](s, route{}, s.added(kind))": "added serves a new route",
		"": "old is no longer registered",
	} {
		file, err := lint.NewFile("api/httpd/x.go", []byte("package httpd\nfunc register() {"+body+"}"))
		if err != nil {
			t.Fatal(err)
		}
		wantFinding(t, body, lint.Routes([]*lint.File{file}, []string{"old"}), want)
	}
}
