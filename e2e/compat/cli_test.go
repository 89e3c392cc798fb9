package compat_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

var (
	pageHeading = regexp.MustCompile(`(?m)^#+ `)
	pageAliases = regexp.MustCompile(`(?m)^Aliases: (.+)$`)
	helpNames   = regexp.MustCompile(`(?m)^Aliases:\n  (.+)$`)
	helpFlag    = regexp.MustCompile(`(?m)^  (?:(-\w),|   ) (--[\w-]+)`)
	manualUsage = regexp.MustCompile(`\.SH SYNOPSIS\n\\fB(debvisor(?: [a-z][a-z0-9-]*)*)`)
	manualFlag  = regexp.MustCompile(`(?m)^\\fB(?:(-\w), )?(--[\w-]+)`)
)

func TestDocumentedCommandsAndFlagsExist(t *testing.T) {
	t.Parallel()
	documented, today := names{}, names{}
	for _, section := range pageHeading.Split(releasedManual(t)["docs/reference/cli.md"], -1) {
		command, text, _ := strings.Cut(section, "\n")
		if !strings.HasPrefix(command, "debvisor") {
			continue
		}
		_, flags, _ := strings.Cut(text, "\nFlags:\n")
		documented.addCommand(command, helpFlag.FindAllStringSubmatch(flags, -1))
		if found := pageAliases.FindStringSubmatch(text); found != nil {
			for alias := range strings.SplitSeq(found[1], ", ") {
				documented.add("%s: alias %s", command, alias)
			}
		}
	}
	today.addCommands(t, documented)
	today.require(t, documented, 3000)
}

// addCommands adds today's command line as far as the documented one needs it. The help of every command would take over ten
// seconds, so one process writes the manual pages, and help is read only for what they omit, such as aliases.
func (s names) addCommands(t *testing.T, documented names) {
	dir := t.TempDir()
	harness.Run(t, nil, "manual", dir) // if this fails, help answers everything
	pages, err := filepath.Glob(filepath.Join(dir, "*.1"))
	check(t, err)
	for _, name := range pages {
		page, err := os.ReadFile(name)
		check(t, err)
		if usage := manualUsage.FindSubmatch(page); usage != nil {
			s.addCommand(string(usage[1]), manualFlag.FindAllStringSubmatch(strings.ReplaceAll(string(page), `\-`, "-"), -1))
		}
	}
	asked := map[string]bool{}
	for _, line := range s.missing(documented) {
		if command, _, _ := strings.Cut(line, ":"); !asked[command] {
			asked[command] = true
			s.addHelp(command, help(t, command))
		}
	}
}

func help(t *testing.T, command string) string {
	return harness.Run(t, nil, append(strings.Fields(command)[1:], "--help")...).Stdout
}

func (s names) addHelp(command, text string) {
	var aliases []string
	if found := helpNames.FindStringSubmatch(text); found != nil {
		aliases = strings.Split(found[1], ", ")
	}
	// An unknown command shows the help of its parent. A renamed command counts if its old name is an alias.
	words := strings.Fields(command)
	usage := regexp.MustCompile(`Usage:\n  (?:\S+ ){` + strconv.Itoa(len(words)-1) + `}([a-z][a-z0-9-]*)`).FindStringSubmatch(text)
	if last := words[len(words)-1]; usage == nil || usage[1] != last && !slices.Contains(aliases, last) {
		return
	}
	_, flags, _ := strings.Cut(text, "\nFlags:\n")
	s.addCommand(command, helpFlag.FindAllStringSubmatch(flags, -1))
	for _, name := range aliases {
		if name != words[len(words)-1] {
			s.add("%s: alias %s", command, name)
		}
	}
}

// addCommand takes the matches of helpFlag or manualFlag.
func (s names) addCommand(command string, flags [][]string) {
	s.add("%s", command)
	for _, f := range flags {
		s.add("%s: %s", command, f[2])
		s.add("%s: %s %s", command, f[2], f[1])
	}
}
