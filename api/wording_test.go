package api_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestRewordKeepsValuesAndOtherText(t *testing.T) {
	t.Parallel()
	for stored, want := range map[string]string{
		`is "leave it out"`: `invalid value "leave it out"`,
		`is "100%s\" $1"`:   `invalid value "100%s\" $1"`,
		"is -5m":            "invalid value -5m",
		"is running":        "is running",
		"has 3 bytes":       "has 3 bytes",
		"is off, and its volume web-root lies on this node only":     "is stopped, and its volume web-root is on local storage",
		"vm web has the address ::5, which would no longer fit: why": "the address ::5 of vm web would become invalid: why",
	} {
		if got := api.Reword(stored); got != want {
			t.Errorf("Reword(%q) = %q, want %q", stored, got, want)
		}
	}
}

func TestRewordedLeavesTheStoredErrorAlone(t *testing.T) {
	t.Parallel()
	stored := &api.Error{Message: "2 fields are wrong", Details: []*api.Error{api.Invalid("id", "is fixed").Allow("leave it out")}}
	before := stored.Error()
	if got, want := stored.Reworded().Error(), "2 fields are invalid\n  id: cannot be changed (allowed: omit this field)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if stored.Error() != before {
		t.Errorf("the stored error became %q", stored.Error())
	}
}

// An error can be reworded more than once on its way, and editing a stored message in the source would change the format.
func TestEveryWordingIsReachedOnceAndIsInTheSource(t *testing.T) {
	t.Parallel()
	read := func(pattern string) (all string) {
		names, _ := filepath.Glob(pattern)
		for _, name := range names {
			raw, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasSuffix(name, "_test.go") {
				all += string(raw)
			}
		}
		return all
	}
	source, verb := strings.ReplaceAll(read("*.go")+read("../fsm/*.go"), `\"`, `"`), regexp.MustCompile(`%(\[\d\])?[sdq]`)
	sample := func(format string) string {
		return strings.NewReplacer("%.0s", "", "%d", "7", "%q", strconv.Quote("x")).Replace(regexp.MustCompile(`%(\[\d\])?s`).
			ReplaceAllString(format, "x"))
	}
	for line := range strings.Lines(read("wording.txt")) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		stored, displayed, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		want := sample(displayed)
		if got, again := api.Reword(sample(stored)), api.Reword(want); got != want || again != want {
			t.Errorf("%q is displayed as %q, then as %q; want %q", stored, got, again, want)
		}
		for _, part := range regexp.MustCompile(verb.String()+"|[,;] ").Split(stored, -1) { // some are assembled from clauses
			if !strings.Contains(source, part) {
				t.Errorf("%q of %q is not in the source", part, stored)
			}
		}
	}
}
