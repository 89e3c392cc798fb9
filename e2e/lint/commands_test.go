package lint_test

import (
	"os/exec"
	"testing"

	"github.com/debvisor/debvisor/e2e/lint"
)

func TestCommandsInMessagesAreData(t *testing.T) {
	t.Parallel()
	const release = "18b6d09a" // 1.2.0
	root := repositoryRoot(t)
	if err := exec.CommandContext(t.Context(), "git", "-C", root, "cat-file", "-e", release).Run(); err != nil {
		t.Skipf("requires commit %s in the git history: %v", release, err)
	}
	released, err := lint.FilesAt(root, release)
	if err != nil {
		t.Fatal(err)
	}
	files, err := lint.Files(root)
	if err != nil {
		t.Fatal(err)
	}
	_, excused := lint.Commands(released)
	inFormats, others := lint.Commands(files)
	for _, f := range append(inFormats, lint.Added(excused, others)...) {
		t.Error(f)
	}
}

func TestOnlyApplyAndTheCLIHaveCommandsAsText(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		path, code        string
		inFormats, others int
	}{
		{"agent/a.go", `e.Do("see: debvisor vm list")`, 1, 0},
		{"agent/a.go", `plannote.Info("code", "stop it "+"with debvisor vm stop")`, 1, 0},
		{"agent/a.go", `reason = "run: debvisor health"`, 0, 1},
		{"agent/a.go", `e.Do("wait[[ %d s: %s]]", 1, command)`, 1, 0},
		{"agent/a.go", `e.Do("stop it[[: %s]]; debvisor cannot", command)`, 0, 0},
		{"fsm/a.go", `e.Do("see: debvisor vm list")`, 0, 0},
		{"fsm/a.go", `e.Do("stop it[[: %s]]", command)`, 1, 0},
		{"cmd/debvisor/internal/cli/a.go", `e.Do("see: debvisor vm list")`, 0, 0},
	} {
		f, err := lint.NewFile(c.path, []byte("package p\nfunc f() {\n"+c.code+"\n}"))
		if err != nil {
			t.Fatal(err)
		}
		if inFormats, others := lint.Commands([]*lint.File{f}); len(inFormats) != c.inFormats || len(others) != c.others {
			t.Errorf("%s in %s: %v, %v", c.code, c.path, inFormats, others)
		}
	}
}
