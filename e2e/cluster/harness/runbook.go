package harness

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// RunbookCommands lists the commands in the sh blocks of a runbook. Its variables get the test's values.
func RunbookCommands(t testing.TB, page string, values map[string]string) (commands [][]string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(Root(t), "docs", "runbooks", page))
	if err != nil {
		t.Fatal(err)
	}
	defined := map[string]string{}
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		for line := range strings.Lines(strings.TrimSpace(block[1])) {
			words := strings.Fields(os.Expand(line, func(name string) string { return defined[name] }))
			if name, _, assigns := strings.Cut(words[0], "="); assigns {
				defined[name] = values[name]
			} else {
				commands = append(commands, words)
			}
		}
	}
	return commands
}
