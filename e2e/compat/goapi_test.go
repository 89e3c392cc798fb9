package compat_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lint"
)

// risingVersion is the one constant that changes with every release.
const risingVersion = "./fsm.VersionMax: value changed"

// accepted holds prefixes of the findings of apidiff that do not fail the test.
var accepted = map[release][]string{
	version6: {risingVersion},
	version5: {risingVersion},
	version4: {risingVersion},
	version3: {risingVersion},
	version2: {risingVersion},
	version1: {
		risingVersion,
		// Version 2 was released with these changes, so undoing one would break its users.
		"./api.MigrationPhaseCommit: value changed",
		"./api.MigrationPhaseCopying: value changed",
		"./api/authz.WithNewLabels: value changed",
		"./api/rpc.NodeServer.SignService: added",
		"./cluster.RestoreOptions: old is comparable",
		"./fsm.TaskReport: old is comparable",
		"./plugins/dir.Config: old is comparable",
	},
}

func TestReleasedGoPackagesStayCompatible(t *testing.T) {
	t.Parallel()
	for _, r := range releases {
		frozen, err := filepath.Abs(r.frozen("goapi.zip"))
		check(t, err)
		for _, change := range r.incompatible(t, frozen, harness.Root(t)) {
			t.Errorf("incompatible with the release of cluster version %d: %s", r, change)
		}
	}
}

func TestIncompatibleGoChangesAreDetected(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	write := func(name, text string) {
		name = filepath.Join(root, name)
		check(t, os.MkdirAll(filepath.Dir(name), 0o700))
		check(t, os.WriteFile(name, []byte(text), 0o600))
	}
	write("go.mod", "module "+lint.Module+"\n\ngo 1.27\n")
	write("fsm/x.go", "package fsm\nconst VersionMax = 2\ntype Config struct{ Gone int }\nfunc Open(int) {}")
	write("gone/x.go", "package gone")
	write("internal/x/x.go", "package x\nfunc Gone() {}")
	frozen := filepath.Join(root, "goapi.zip")
	apidiff(t, root, "-w", frozen)

	write("fsm/x.go", "package fsm\nconst VersionMax = 3\ntype Config struct{ Added int }\nfunc Open(bool) {}")
	write("internal/x/x.go", "package x")
	check(t, os.RemoveAll(filepath.Join(root, "gone")))
	want := []string{
		"./fsm.Config.Gone: removed",
		"./fsm.Open: changed from func(int) to func(bool)",
		"package " + lint.Module + "/gone: removed",
	}
	if got := version2.incompatible(t, frozen, root); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// internalFolders matches the path of an internal package up to its name.
var internalFolders = regexp.MustCompile(`/internal/(\w+/)*`)

// onlyMovesInternalType reports whether two signatures differ only in the folder of a package that other modules cannot import.
func onlyMovesInternalType(change string) bool {
	_, signatures, _ := strings.Cut(change, ": changed from ")
	before, after, _ := strings.Cut(signatures, " to ")
	return before != after && internalFolders.ReplaceAllString(before, "/internal/") == internalFolders.ReplaceAllString(after, "/internal/")
}

// onlyRenamesRawMessage reports whether two signatures differ only in json.RawMessage, which Go 1.27 has made an alias.
func onlyRenamesRawMessage(change string) bool {
	change = strings.ReplaceAll(change, "encoding/json/jsontext.Value", "encoding/json.RawMessage")
	_, signatures, _ := strings.Cut(change, ": changed from ")
	before, after, _ := strings.Cut(signatures, " to ")
	return before == after && strings.Contains(before, "encoding/json.RawMessage")
}

// incompatible compares the module at root with a file that apidiff wrote, and omits the accepted changes.
func (r release) incompatible(t *testing.T, frozen, root string) (changes []string) {
	t.Helper()
	for line := range strings.Lines(apidiff(t, root, "-incompatible", frozen)) {
		change := strings.TrimPrefix(strings.TrimSpace(line), "- ")
		if onlyMovesInternalType(change) || onlyRenamesRawMessage(change) {
			continue
		}
		if !slices.ContainsFunc(accepted[r], func(prefix string) bool { return strings.HasPrefix(change, prefix) }) {
			changes = append(changes, change)
		}
	}
	return changes
}

// apidiff runs the tool on the module at root, whose types it reads from the build cache. Findings do not change its exit status.
func apidiff(t *testing.T, root, flag, file string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "apidiff")
	goCommand(t, "build", "-modfile=e2e/tools/go.mod", "-o", program, "golang.org/x/exp/cmd/apidiff")
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, "-m", flag, file, lint.Module)
	cmd.Dir = root
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("apidiff %s %s: %v\n%s", flag, file, err, &stderr)
	}
	return string(out)
}
