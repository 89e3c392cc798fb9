package lint_test

import (
	"os/exec"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/e2e/lint"
)

func newCodeFindings(files ...*lint.File) []lint.Finding {
	return slices.Concat(lint.Messages(files), lint.IndexNames(files))
}

func TestNewCodeKeepsTheNewerRules(t *testing.T) {
	t.Parallel()
	const release = "efa79e1e" // 1.1.0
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
	for _, f := range lint.Added(newCodeFindings(released...), newCodeFindings(files...)) {
		t.Error(f)
	}
}

func findingsIn(t *testing.T, name, source string) []lint.Finding {
	t.Helper()
	f, err := lint.NewFile(name, []byte(source))
	if err != nil {
		t.Fatal(err)
	}
	return newCodeFindings(f)
}

func TestGoMayNotBranchOnAMessage(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]int{
		`_ = strings.Contains(err.Error(), "busy")`:                          1,
		`_ = strings.HasPrefix(strings.ToLower(r.Error), prefix)`:            1,
		`_ = "stopped" != i.Reason`:                                          1,
		`_ = s.Description == fsm.Sentence`:                                  1,
		`switch e.Message { case "", Code: case Sentence: }`:                 1,
		`text := err.Error(); _ = pattern.MatchString(text)`:                 1,
		`for _, n := range plan.Notes { strings.CutPrefix(n, "warning: ") }`: 1,
		`_ = strings.Contains(note.Text, "opens")`:                           1,
		`_ = slices.Contains(plan.Notes, "no network")`:                      1,
		`fsm.VMs.By(view, "id_of", id)`:                                      1,

		`_ = i.Reason != "" && i.Reason != was.Reason`:                    0,
		`_ = i.Reason == Code || note.Code == "opens"`:                    0,
		`_ = slices.Contains(plan.Notes, text)`:                           0,
		`_ = strings.HasPrefix(vm.Name, "web")`:                           0,
		`_ = strings.Contains(err.Error(), "busy") // foreign text: QEMU`: 0,
	} {
		source := "package p\nconst Sentence, Code = `is in use`, `in_use`\nfunc f() {\n" + code + "\n}"
		if got := findingsIn(t, "agent/a.go", source); len(got) != want {
			t.Errorf("%s: %v", code, got)
		}
		if got := findingsIn(t, "agent/a_test.go", source); len(got) > 0 {
			t.Errorf("%s in a test: %v", code, got)
		}
	}
}

func TestThePanelMayNotBranchOnAMessage(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]int{
		`problem.detail?.includes('in use')`:                 1,
		`notes.filter((note) => note.startsWith('warning'))`: 1,
		`(task.error ?? '').endsWith('busy')`:                1,
		`{#if vm.reason === 'stopped'}`:                      1,
		`/busy/.test(task.error ?? '')`:                      1,
		`switch (cause.message) {`:                           1,

		`vm.reason !== '' && problem.code === 'conflict'`: 0,
		`typeof body.detail === 'string'`:                 0,
	} {
		if got := findingsIn(t, "api/panel/web/src/A.svelte", code); len(got) != want {
			t.Errorf("%s: %v", code, got)
		}
	}
}

func TestReleasedCodeMayMoveButNotBeCopied(t *testing.T) {
	t.Parallel()
	old := lint.Finding{File: "old.go", Text: "x"}
	other := lint.Finding{File: "new.go", Text: "x"}
	if got := lint.Added([]lint.Finding{old}, []lint.Finding{other}); len(got) > 0 {
		t.Errorf("moved: %v", got)
	}
	if got := lint.Added([]lint.Finding{old}, []lint.Finding{other, old}); !slices.Equal(got, []lint.Finding{other}) {
		t.Errorf("copied: %v", got)
	}
}
