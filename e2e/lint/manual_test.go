package lint_test

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	codeBlock = regexp.MustCompile("(?ms)^ *```.*?^ *```$|`[^`\n]+`")
	pageLink  = regexp.MustCompile(`\]\(([^)\s:]*?)(?:#([^)\s]*))?\)`)
	heading   = regexp.MustCompile(`^#+ (.*)`)
	dropped   = regexp.MustCompile(`[^a-z0-9_ -]`) // from a heading, to make its anchor
)

// manual returns the pages at the top level and below docs, by their paths in the repository.
func manual(t *testing.T) map[string]string {
	t.Helper()
	pages, root := map[string]string{}, os.DirFS(repositoryRoot(t))
	read := func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || path.Ext(name) != ".md" {
			return err
		}
		raw, err := fs.ReadFile(root, name)
		pages[name] = string(raw)
		return err
	}
	for _, top := range []string{"README.md", "CONTRIBUTING.md", "SECURITY.md", "docs"} {
		if err := fs.WalkDir(root, top, read); err != nil {
			t.Fatal(err)
		}
	}
	return pages
}

func hasAnchor(page, anchor string) bool {
	for line := range strings.Lines(page) {
		h := heading.FindStringSubmatch(line)
		if h != nil && strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

func TestLinksOfTheManualResolveAndTheIndexListsEveryGuide(t *testing.T) {
	t.Parallel()
	pages, root := manual(t), repositoryRoot(t)
	for name, text := range pages {
		for _, link := range pageLink.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
			target, anchor := name, link[2]
			if link[1] != "" {
				target = path.Join(path.Dir(name), link[1])
			}
			if _, err := os.Stat(path.Join(root, target)); errors.Is(err, fs.ErrNotExist) || anchor != "" && !hasAnchor(pages[target], anchor) {
				t.Errorf("%s has a broken link: %s", name, link[0])
			}
		}
		isTask := path.Dir(name) == "docs/guide" || path.Dir(name) == "docs/runbooks"
		if isTask && !strings.Contains(pages["docs/README.md"], "("+strings.TrimPrefix(name, "docs/")+")") {
			t.Errorf("docs/README.md does not list %s", name)
		}
	}
}

func TestManualNamesNoTests(t *testing.T) {
	t.Parallel()
	test := regexp.MustCompile(`\bTest[A-Z][a-z]*[A-Z]\w+|\]\([^)]*_test\.go`)
	for name, text := range manual(t) {
		if found := test.FindString(text); found != "" {
			t.Errorf("%s names a test: %s", name, found)
		}
	}
}

// The standard term leads to its guide, and to its command.
func TestAdministratorsFindTheirWords(t *testing.T) {
	t.Parallel()
	pages := manual(t)
	for word, guide := range map[string]string{"HA": "high-availability", "MFA": "mfa", "BMC": "bmc", "RBAC": "rbac", "SSO": "oidc"} {
		title, _, _ := strings.Cut(pages["docs/guide/"+guide+".md"], "\n")
		summaries, _, _ := strings.Cut(pages["docs/reference/cli.md"], "\n## ")
		places := map[string]string{"the index": pages["docs/README.md"], "its guide's title": title, "debvisor --help": summaries}
		for where, text := range places {
			if !strings.Contains(text, word) {
				t.Errorf("%s is not in %s", word, where)
			}
		}
	}
}

// The tests substitute their image and folders (e2e/examples), so that a reader can run each example on a packaged cluster.
func TestExamplesNeedNoTestClusterOrCheckout(t *testing.T) {
	t.Parallel()
	texts, root := manual(t), os.DirFS(repositoryRoot(t))
	files, err := fs.Glob(root, "docs/examples/*.hcl")
	if err != nil || len(files) == 0 {
		t.Fatalf("docs/examples has the files %v: %v", files, err)
	}
	for _, name := range files {
		raw, err := fs.ReadFile(root, name)
		if err != nil {
			t.Fatal(err)
		}
		texts[name] = string(raw)
	}
	forAdministrators := regexp.MustCompile(`^docs/(guide/|runbooks/|examples/|(tutorial|hcl|concepts|protection)\.md)`)
	onlyInTests := regexp.MustCompile(`--image tiny|"tiny"|GUEST-READY|\$PWD|[ =]docs/examples|bin/debvisor |[a-z]\.(test|invalid)\b`)
	for name, text := range texts {
		if found := onlyInTests.FindString(text); found != "" && forAdministrators.MatchString(name) {
			t.Errorf("%s has %q, which a packaged cluster lacks: use debian-13, /srv or /usr/share/doc/debvisor/docs", name, found)
		}
	}
}
