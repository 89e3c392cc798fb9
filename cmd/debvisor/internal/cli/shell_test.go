//go:build e2e && linux

package cli

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// What each shell is told: to load the completion of the program, and to
// complete a line as its user would.
const (
	bashAsks = `source /usr/share/bash-completion/bash_completion
source <(debvisor completion bash)
COMP_WORDS=(debvisor vm show w); COMP_CWORD=3; COMP_LINE='debvisor vm show w'; COMP_POINT=18; COMP_TYPE=9
compopt() { :; }
__start_debvisor debvisor w show
echo "offered: ${COMPREPLY[*]}"`
	fishAsks = `debvisor completion fish | source
echo "offered:" (complete -C "debvisor vm show w")`
	// zsh completes only what a person types; here its own function for showing
	// choices is replaced by one that prints them.
	zshAsks = `compdef() { :; }
_describe() { print -r -- "offered: ${completions[*]}"; }
source <(debvisor completion zsh)
words=(debvisor vm show w) CURRENT=4
_debvisor`
)

// TestShellsCompleteNamesOfTheCluster has every shell complete the name of a
// VM, with the program in its path.
func TestShellsCompleteNamesOfTheCluster(t *testing.T) {
	t.Parallel()
	f := cannedCluster(t)
	bin := t.TempDir()
	if err := os.Symlink(testBinary(t), filepath.Join(bin, "debvisor")); err != nil {
		t.Fatal(err)
	}
	for _, shell := range []struct {
		name, needs, asks string
		args              []string
	}{
		{"bash", "/usr/share/bash-completion/bash_completion", bashAsks, []string{"--norc", "-c"}},
		{"fish", "/usr/bin/fish", fishAsks, []string{"--no-config", "-c"}},
		{"zsh", "/usr/bin/zsh", zshAsks, []string{"-f", "-c"}},
	} {
		t.Run(shell.name, func(t *testing.T) {
			t.Parallel()
			if _, err := os.Stat(shell.needs); err != nil {
				t.Skipf("requires %s", shell.needs)
			}
			ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
			defer cancel()
			cmd := exec.CommandContext(ctx, shell.name, append(shell.args, shell.asks)...)
			cmd.Dir = t.TempDir()
			cmd.Env = []string{asProgram + "=1", "PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + cmd.Dir, "TERM=xterm",
				"DEBVISOR_ADDR=" + f.URL, "DEBVISOR_CACERT=" + f.caFile, "DEBVISOR_KEY=dvk_test_secret"}
			out, err := cmd.CombinedOutput()
			if err != nil || !strings.Contains(string(out), "offered: web") {
				t.Errorf("%s: %v\n%s", shell.name, err, out)
			}
		})
	}
}
