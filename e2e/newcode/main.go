// Command newcode prints the findings of go vet -json or golangci-lint that count, and fails if there are any:
//
//	newcode REVISION FINDINGS.json
//
// The findings of vet and staticcheck count everywhere. Those of the other linters count only on lines
// that were written after REVISION. A line that only moved is not new, also when its file was split;
// golangci-lint's own --new-from-rev cannot tell that.
package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// newOnly are the linters that do not judge old code.
var newOnly = []string{"errcheck", "lll"}

// accepted matches the findings that never count. The recovery keys of backup stores are X25519 keys, which is a released format.
var accepted = regexp.MustCompile(`age\.\w*X25519\w* is deprecated`)

type position struct {
	Filename string
	Line     int
}

type finding struct {
	FromLinter, Text string
	Pos              position
}

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: newcode REVISION FINDINGS.json")
		os.Exit(2)
	}
	found, err := judge(os.Args[1], os.Args[2])
	if err != nil {
		fmt.Fprintln(os.Stderr, "newcode:", err)
		os.Exit(2)
	}
	for _, f := range found {
		fmt.Printf("%s:%d: %s (%s)\n", f.Pos.Filename, f.Pos.Line, f.Text, f.FromLinter)
	}
	if len(found) > 0 {
		os.Exit(1)
	}
}

// judge returns the findings in a report that count.
func judge(revision, report string) ([]finding, error) {
	raw, err := os.ReadFile(report)
	if err != nil {
		return nil, err
	}
	all, err := parseReport(raw)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", report, err)
	}
	isNew := func(position) bool { return false }
	if _, err := git("cat-file", "-e", revision+"^{commit}"); err != nil {
		fmt.Fprintf(os.Stderr, "newcode: git cannot read commit %s here, so only vet and staticcheck count\n", revision)
	} else if isNew, err = newLines(revision); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(f finding) bool {
		return accepted.MatchString(f.Text) || slices.Contains(newOnly, f.FromLinter) && !isNew(f.Pos)
	}), nil
}

var hunkHeader = regexp.MustCompile(`^@@ -\S+ \+(\d+)`)

// newLines compares the work tree with a revision. Each removed line excuses one added line with the
// same words.
func newLines(revision string) (func(position) bool, error) {
	diff, err := git("diff", "--no-renames", "--no-color", "--no-ext-diff", "--no-prefix", "--unified=0", revision, "--", "*.go")
	if err != nil {
		return nil, err
	}
	untracked, err := git("ls-files", "--others", "--exclude-standard", "-z", "*.go")
	if err != nil {
		return nil, err
	}
	added, removed := parseDiff(diff)
	for name := range strings.FieldsFuncSeq(untracked, func(r rune) bool { return r == 0 }) {
		source, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		for i, line := range strings.Split(string(source), "\n") {
			added[position{name, i + 1}] = words(line)
		}
	}
	verdicts := map[position]bool{}
	return func(at position) bool {
		if text, ok := added[at]; ok {
			delete(added, at)
			verdicts[at] = removed[text] <= 0
			removed[text]--
		}
		return verdicts[at]
	}, nil
}

func parseDiff(diff string) (added map[position]string, removed map[string]int) {
	added, removed = map[position]string{}, map[string]int{}
	at, inHunk := position{}, false
	for line := range strings.Lines(diff) {
		switch header := hunkHeader.FindStringSubmatch(line); {
		case strings.HasPrefix(line, "diff "):
			inHunk = false
		case header != nil:
			at.Line, _ = strconv.Atoi(header[1]) // the pattern admits only digits
			inHunk = true
		case !inHunk && strings.HasPrefix(line, "+++ "):
			at.Filename = strings.TrimSpace(line[len("+++ "):])
		case inHunk && line[0] == '-':
			removed[words(line[1:])]++
		case inHunk && line[0] == '+':
			added[at] = words(line[1:])
			at.Line++
		}
	}
	return added, removed
}

// words drops the indentation and alignment that gofmt changes when code moves.
func words(line string) string { return strings.Join(strings.Fields(line), " ") }

func git(args ...string) (string, error) {
	out, err := exec.Command("git", append([]string{"-c", "core.quotePath=false"}, args...)...).Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return string(out), nil
}
