package lint_test

import (
	"encoding/json"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const panelSources = "api/panel/web/src/"

// declared returns the first group of each match in the panel's files.
func declared(t *testing.T, glob, pattern string) []string {
	t.Helper()
	root := os.DirFS(repositoryRoot(t))
	files, err := fs.Glob(root, panelSources+glob)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, file := range files {
		source, err := fs.ReadFile(root, file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(source, -1) {
			names = append(names, string(match[1]))
		}
	}
	if len(names) == 0 {
		t.Fatalf("%s has nothing that matches %s", glob, pattern)
	}
	return names
}

func TestEveryPageKindAndConditionOfThePanelHasAGuide(t *testing.T) {
	t.Parallel()
	const file = panelSources + "manual/guides.json"
	raw, err := fs.ReadFile(os.DirFS(repositoryRoot(t)), file)
	if err != nil {
		t.Fatal(err)
	}
	var guides map[string]map[string]string
	if err := json.Unmarshal(raw, &guides); err != nil {
		t.Fatal(err)
	}
	routes := declared(t, "pages/*/area.ts", `\bpath: '([^']+)'`)
	wanted := map[string][]string{
		"pages": slices.DeleteFunc(routes, func(route string) bool { return strings.Contains(route, ":kind") }), // those have their kind's
		"kinds": declared(t, "api/kinds.ts", `(?m)^  (\w+): \{.*writable: true`),
		// A test of the panel compares these with the codes of the server.
		"conditions": declared(t, "texts/en/conditions.ts", `(?m)^  (\w+): \[`),
	}
	pages := manual(t)
	for group, names := range wanted {
		for _, name := range names {
			if guides[group][name] == "" {
				t.Errorf("%s has no guide; add it to %q in %s", name, group, file)
			}
		}
		for name, guide := range guides[group] {
			tabOf := name[:strings.LastIndex(name, "/")+1] + ":tab?"
			if !slices.Contains(names, name) && !slices.Contains(names, tabOf) {
				t.Errorf("%s lists %s, which the panel does not have", file, name)
			}
			target, anchor, _ := strings.Cut(guide, "#")
			page, exists := pages["docs/"+target]
			if !exists || anchor != "" && !hasAnchor(page, anchor) {
				t.Errorf("%s: the guide of %s does not exist: docs/%s", file, name, guide)
			} else if !strings.Contains(pages["docs/README.md"], "("+target) {
				t.Errorf("%s: the panel links only to pages that docs/README.md lists, and not to %s", file, target)
			}
		}
	}
}

func TestEveryFailureThatTheHAGuideListsHasATest(t *testing.T) {
	t.Parallel()
	root := os.DirFS(repositoryRoot(t))
	read := func(glob string) string {
		var text strings.Builder
		files, _ := fs.Glob(root, glob)
		for _, file := range files {
			raw, err := fs.ReadFile(root, file)
			if err != nil {
				t.Fatal(err)
			}
			text.Write(raw)
		}
		return text.String()
	}
	opening, _, _ := strings.Cut(read("docs/guide/high-availability.md"), "\n## ")
	rows := regexp.MustCompile(`(?m)^\| ([^|]+) \| [^|]+ \|$`).FindAllStringSubmatch(opening, -1)
	if len(rows) < 2 {
		t.Fatal("the guide does not open with a table that has one column of results")
	}
	proofs, tests := read("docs/testing.md"), read("e2e/cluster/*_test.go")
	for _, row := range rows[1:] {
		run := regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(row[1]) + ` \| [^|]+ RUN=(\w+)`).FindStringSubmatch(proofs)
		if run == nil || !regexp.MustCompile(`func Test\w*`+run[1]).MatchString(tests) {
			t.Errorf("docs/testing.md names no existing test for %q", row[1])
		}
	}
}
