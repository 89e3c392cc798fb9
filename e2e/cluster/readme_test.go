package cluster_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestReadmeCommandsWork runs every command of the README's console blocks, in
// order, in one shell, as a reader would, and compares the output that it shows.
func TestReadmeCommandsWork(t *testing.T) {
	t.Parallel()
	raw, err := os.ReadFile(filepath.Join(harness.Root(t), "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(raw), "```console")
	example, _, _ = strings.Cut(example, "\n```")
	steps := strings.Split(example, "\n$ ")[1:]
	if len(steps) < 5 {
		t.Fatalf("the README shows %d commands: %q", len(steps), steps)
	}
	c := harness.Start(t, harness.Options{Nodes: 1, Args: []string{"--default-network"}})
	session := readmeShell(t, c, harness.Root(t))
	var created string // the index that a reader takes from the history
	for _, step := range steps {
		command, shown, _ := strings.Cut(step, "\n")
		r := session(regexp.MustCompile(`--to \d+`).ReplaceAllString(command, "--to "+created))
		if r.Status != 0 {
			t.Fatalf("$ %s\n%s%sexit status %d", command, r.Stdout, r.Stderr, r.Status)
		}
		for line := range strings.SplitSeq(shown, "\n") {
			if line != "..." && !strings.Contains(withoutNumbers(r.Stdout+r.Stderr), withoutNumbers(line)) {
				t.Errorf("$ %s: %q is not in\n%s%s", command, line, r.Stdout, r.Stderr)
			}
		}
		if found := regexp.MustCompile(`(?m)^(\d+) .* create `).FindStringSubmatch(r.Stdout); found != nil {
			created = found[1]
		}
	}
	c.Must("volume", "show", "wiki-root")
	c.Must("audit", "verify")
}

// withoutNumbers hides times, indexes and the widths of columns.
func withoutNumbers(text string) string {
	return regexp.MustCompile(`[\d ]+`).ReplaceAllString(text, " ")
}

// consoleCommands are the lines that begin with "$ " inside ```console blocks.
func consoleCommands(text string) []string {
	var out []string
	inside := false
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		switch {
		case strings.HasPrefix(line, "```"):
			inside = line == "```console"
		case inside && strings.HasPrefix(line, "$ "):
			out = append(out, strings.TrimPrefix(line, "$ "))
		}
	}
	return out
}

// readmeShell runs commands in a folder as the README says: DIR/env is sourced
// and the binary is on the PATH.
func readmeShell(t *testing.T, c *harness.Cluster, folder string) func(string) harness.Result {
	bin := t.TempDir()
	if err := os.Symlink(harness.Binary(t), filepath.Join(bin, "debvisor")); err != nil {
		t.Fatal(err)
	}
	return func(command string) harness.Result {
		return harness.RunProgram(t, nil, "bash", "-euc", `cd "$1"; source "$2"; export PATH="$3:$PATH"; eval "$4"`, "bash", folder, filepath.Join(c.Dir, "env"), bin, command)
	}
}
