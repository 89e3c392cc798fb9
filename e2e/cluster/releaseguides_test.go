//go:build e2e

package cluster_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// guideException is a command in a guide of 1.3.0 that now ends with another exit status.
type guideException struct {
	page, command string
	status        int
	step          string // words of its entry under "Upgrade steps" in the changelog
}

var guideExceptions = []guideException{
	{page: "vms", command: "debvisor vm disk detach web data --delete", status: 4, step: "a disk from a running guest"},
	withoutWatchdog,
}

func TestTheReleasedGuidesStillWork(t *testing.T) {
	t.Parallel()
	root, dir := harness.Root(t), t.TempDir()
	if r := harness.RunProgram(t, nil, "tar", "-xzf", filepath.Join(root, "e2e/compat/testdata/v6/manual.tar.gz"), "-C", dir); r.Status != 0 {
		t.Fatal(r)
	}
	steps := upgradeSteps(string(fileBytes(t, filepath.Join(root, "docs/changelog.md"))))
	for _, e := range guideExceptions {
		if e.step == "" || !strings.Contains(steps, e.step) {
			t.Errorf("%s: the changelog has no upgrade step with the words %q", e.command, e.step)
		}
		if !strings.Contains(string(fileBytes(t, filepath.Join(dir, "docs/guide", e.page+".md"))), "$ "+e.command) {
			t.Errorf("the guide %s does not show the exception %s", e.page, e.command)
		}
	}
	runGuides(t, filepath.Join(dir, "docs"), guideExceptions)
}

// upgradeSteps returns the text of the changelog's sections of that name, on one line.
func upgradeSteps(changelog string) string {
	var words []string
	for _, rest := range strings.Split(changelog, "\n### Upgrade steps\n")[1:] {
		section, _, _ := strings.Cut(rest, "\n#")
		words = append(words, strings.Fields(section)...)
	}
	return strings.Join(words, " ")
}

// checkOutRelease returns a temporary directory with one path of a commit.
func checkOutRelease(t *testing.T, commit, path string) string {
	t.Helper()
	trust := "safe.directory=" + harness.Root(t)
	if r := harness.RunProgram(t, nil, "git", "-c", trust, "cat-file", "-e", commit+"^{commit}"); r.Status != 0 {
		t.Skipf("requires commit %s in the git history: %s", commit, r.Stderr)
	}
	dir := t.TempDir()
	archive := filepath.Join(t.TempDir(), "source.tar")
	if r := harness.RunProgram(t, nil, "git", "-c", trust, "archive", "-o", archive, commit, path); r.Status != 0 {
		t.Fatal(r)
	}
	if r := harness.RunProgram(t, nil, "tar", "-xf", archive, "-C", dir); r.Status != 0 {
		t.Fatal(r)
	}
	return dir
}
