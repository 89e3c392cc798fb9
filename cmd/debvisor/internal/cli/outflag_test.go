//go:build linux

package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/spf13/cobra"
)

func TestEveryCommandThatWritesAFileHasOut(t *testing.T) {
	t.Parallel()
	writes := regexp.MustCompile(`(?im)^(export|extract|save|write) |(file|directory) to (write|export)|to (a|this) (new )?file|` +
		`new file|^  debvisor [^|\n]* > ?[\w-]+\.[a-z]+$`)
	found := 0
	walk(newRoot(), func(cmd *cobra.Command) {
		help := cmd.Name() + " \n" + cmd.Short + "\n" + cmd.Example + "\n" + cmd.LocalFlags().FlagUsages()
		if cmd.Hidden || cmd.HasSubCommands() || !writes.MatchString(help) {
			return
		}
		found++
		if cmd.Flag("out") == nil {
			t.Errorf("%s has no --out, but its help says %q", cmd.CommandPath(), writes.FindString(help))
		}
	})
	if found < 15 {
		t.Errorf("only %d commands write a file", found)
	}
}

func TestOutWritesTheFileAndOverwritesNone(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("user create ada --role viewer")
	u.must("secret put db --file " + writeIn(t, t.TempDir(), "value", "canary"))
	for _, command := range []string{"audit export", "system export", "image export tiny", "cost export", "user export ada",
		"compliance report --standard soc2", "host-config profile ssh", "secret get db", "security scan --fail-on none -o sarif"} {
		file := filepath.Join(t.TempDir(), "out")
		u.must(command + " --out " + file)
		if info, err := os.Stat(file); err != nil || info.Size() == 0 || info.Mode().Perm() != 0o600 {
			t.Errorf("%s wrote %v: %v", command, info, err)
		}
		u.refuses(map[string]string{command + " --out " + file: "already exists"})
		u.exits(statusUsage, command+" --out=")
	}
	file := filepath.Join(t.TempDir(), "out")
	for _, command := range []string{"audit export " + file, "image export tiny --file " + file, "host-config profile unknown"} {
		u.exits(statusUsage, command+" --out "+file)
	}
	if fileExists(file) {
		t.Error("a failed command left its file")
	}
}
