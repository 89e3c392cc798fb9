package main

import (
	"encoding/json"
	"os"
	"slices"
	"testing"
)

func TestOnlyNewLinesGetTheStricterLinters(t *testing.T) {
	t.Chdir(t.TempDir())
	write := func(name, text string) {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run := func(args ...string) {
		if _, err := git(append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...); err != nil {
			t.Fatal(err)
		}
	}
	write("old.go", "kept()\nsplit()\n")
	write("renamed.go", "whole()\n")
	run("init")
	run("add", ".")
	run("commit", "--no-gpg-sign", "-m", "release")
	run("mv", "renamed.go", "moved.go")
	write("old.go", "kept()\nadded()\n")
	write("untracked.go", "\tsplit()\nsplit()\nkept()\n")

	old := []finding{
		{"errcheck", "unchanged", position{"old.go", 1}},
		{"errcheck", "in a moved file", position{"moved.go", 1}},
		{"errcheck", "split off", position{"untracked.go", 1}},
		{"lll", "a second finding on that line", position{"untracked.go", 1}},
	}
	counted := []finding{
		{"staticcheck", "counts everywhere", position{"old.go", 1}},
		{"lll", "added", position{"old.go", 2}},
		{"errcheck", "a second copy of a moved line", position{"untracked.go", 2}},
		{"errcheck", "a copy of an old line", position{"untracked.go", 3}},
	}
	report, err := json.Marshal(map[string]any{"Issues": slices.Concat(old, counted)})
	if err != nil {
		t.Fatal(err)
	}
	write("report.json", string(report))
	if got, err := judge("HEAD", "report.json"); err != nil || !slices.Equal(got, counted) {
		t.Errorf("got %v (%v), want %v", got, err, counted)
	}
	if got, err := judge("0000000", "report.json"); err != nil || !slices.Equal(got, counted[:1]) {
		t.Errorf("without the revision: got %v (%v), want %v", got, err, counted[:1])
	}
}
