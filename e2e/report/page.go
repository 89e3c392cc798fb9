package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/e2e/tally"
)

// Bounds of what a page shows of one test, beside its notes. What is left out is said.
const (
	saidMax     = 60   // lines
	saidLineMax = 8000 // bytes of each
)

// page is a report that is kept: what each test found out, with its figures.
type page struct {
	file  string
	began time.Time
	rows  []proven
}

// proven is one test that ran, with its subtests.
type proven struct {
	group, pkg, test string
	took             time.Duration
	failed           bool
	parts            int // subtests
	said             []string
	left             int // lines that are not shown
}

// spoken is a line that a test logged: "    file_test.go:12: text".
var spoken = regexp.MustCompile(`^\s+\w+_test\.go:\d+: (.*\S)\s*$`)

// ofANode is a line of a node's log, which tests pass on for the day when they fail.
var ofANode = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\S+ \[[A-Z]+\] `)

// hear keeps a line that a test logged. One that only leads to further lines says nothing, nor does a node's log.
func (t *test) hear(line string) {
	if m := spoken.FindStringSubmatch(line); m != nil && !strings.HasSuffix(m[1], ":") && !ofANode.MatchString(m[1]) {
		t.said = append(t.said, m[1])
	}
}

// take keeps what a test said, and whether it passed. It is told of a test before its subtests.
func (p *page) take(group, pkg string, t *test) {
	top, part, inner := strings.Cut(t.name, "/")
	at := slices.IndexFunc(p.rows, func(r proven) bool { return r.group == group && r.pkg == pkg && r.test == top })
	if at < 0 {
		at = len(p.rows)
		p.rows = append(p.rows, proven{group: group, pkg: pkg, test: top})
	}
	row, before := &p.rows[at], ""
	if inner {
		row.parts++
		before = strings.ReplaceAll(part, "_", " ") + ": "
	} else {
		row.took, row.failed = t.took, t.done == "fail"
	}
	for _, line := range t.said {
		text, note := strings.CutPrefix(line, noteMark)
		if !note && len(row.said) >= saidMax {
			row.left++
			continue
		}
		if text = before + strings.ReplaceAll(text, "|", "/"); len(text) > saidLineMax {
			text = text[:saidLineMax] + " (and so on)"
		}
		row.said = append(row.said, text)
	}
}

// machine is what the tests ran on, for people.
func machine() string {
	said := fmt.Sprintf("%d processors", runtime.NumCPU())
	if raw, err := os.ReadFile("/proc/meminfo"); err == nil {
		var kilobytes int
		if _, err := fmt.Sscanf(string(raw), "MemTotal: %d kB", &kilobytes); err == nil {
			said += fmt.Sprintf(" with %d GiB of memory", (kilobytes+1<<19)>>20)
		}
	}
	if raw, err := os.ReadFile("/proc/loadavg"); err == nil {
		minutes, _, _ := strings.Cut(string(raw), " ")
		said += ", whose load was " + minutes + " at the end"
	}
	return said
}

// write writes the page. What failed and what was skipped is on it as well.
func (p *page) write(r *report) error {
	target := "prove"
	if strings.HasSuffix(p.file, "soak.md") {
		target = "soak"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "# What was proven, and when\n\n`make %s` wrote this page on %s, of commit `%s`, on %s.\n", target, p.began.UTC().Format("2 January 2006, 15:04 MST"), tally.Commit(), machine())
	fmt.Fprintf(&b, "%d tests passed, %d failed, %d were skipped, in %s.\n", r.passed, r.failed, len(r.skips), time.Since(p.began).Round(time.Second))
	for from := 0; from < len(p.rows); {
		to := from
		for to < len(p.rows) && p.rows[to].group == p.rows[from].group {
			to++
		}
		fmt.Fprintf(&b, "\n## %s\n\n", p.rows[from].group)
		writeRows(&b, p.rows[from:to])
		from = to
	}
	b.WriteString("\n## Failed\n\n")
	for _, f := range r.failures {
		fmt.Fprintf(&b, "- %s\n", f.name)
	}
	if len(r.failures) == 0 {
		b.WriteString("Nothing.\n")
	}
	b.WriteString("\n## Skipped\n\n")
	for _, s := range r.skips {
		fmt.Fprintf(&b, "- `%s` %s: %s\n", s.pkg, s.test, s.reason)
	}
	if len(r.skips) == 0 {
		b.WriteString("Nothing.\n")
	}
	b.WriteString("\nNot proven anywhere: a real watchdog, a real management board, a real storage that shuts hosts out. See [failover.md](../failover.md),\nand [found.md](found.md) for what such tests have found so far.\n")
	if err := os.MkdirAll(filepath.Dir(p.file), 0o755); err != nil {
		return fmt.Errorf("write the page: %w", err)
	}
	return os.WriteFile(p.file, []byte(b.String()), 0o644)
}

// writeRows writes the tests of one group: those with something to say, and then, package by
// package, the names of those that only passed.
func writeRows(b *strings.Builder, rows []proven) {
	var packages []string
	silent := map[string][]string{}
	for _, one := range rows {
		if len(one.said) == 0 && !one.failed {
			if silent[one.pkg] == nil {
				packages = append(packages, one.pkg)
			}
			silent[one.pkg] = append(silent[one.pkg], one.test)
			continue
		}
		fmt.Fprintf(b, "- `%s` %s, %s", one.pkg, one.test, one.took.Round(10*time.Millisecond))
		if one.parts > 0 {
			fmt.Fprintf(b, ", in %d parts", one.parts)
		}
		if one.failed {
			b.WriteString(": **FAILED**")
		}
		b.WriteString("\n")
		for _, said := range one.said {
			fmt.Fprintf(b, "  - %s\n", said)
		}
		if one.left > 0 {
			fmt.Fprintf(b, "  - and %d further lines\n", one.left)
		}
	}
	for _, pkg := range packages {
		fmt.Fprintf(b, "- `%s`: %d passed that have no figures: %s\n", pkg, len(silent[pkg]), strings.Join(silent[pkg], ", "))
	}
}
