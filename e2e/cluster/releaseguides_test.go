//go:build e2e

package cluster_test

import (
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// guideException is a command in a released guide that now ends with another exit status. The upgrade guide lists each.
type guideException struct {
	page, command string
	status        int
	reason        string
}

var guideExceptions = map[string][]guideException{
	"5d6e580": {
		{"export", "debvisor image delete web-root --yes", 3, "an import creates no image for a disk, because that could lose data"},
	},
	"d94af1b2": nil,
	release3:   nil,
	release4:   nil,
	release5:   nil,
}

func TestTheGuidesOfEachReleaseStillWork(t *testing.T) {
	t.Parallel()
	for release, exceptions := range guideExceptions {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			runGuides(t, filepath.Join(checkOutRelease(t, release, "docs"), "docs"), exceptions)
		})
	}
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
