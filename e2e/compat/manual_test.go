package compat_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// names is a set of things that a program can depend on, one line each.
type names map[string]bool

func (s names) add(format string, args ...any) {
	s[strings.TrimSpace(fmt.Sprintf(format, args...))] = true
}

// missing returns the documented names that are not in s, sorted.
func (s names) missing(documented names) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(documented)), func(name string) bool { return s[name] })
}

// require reports the documented names that are not in s. The least number catches a parser that has stopped finding them.
func (s names) require(t *testing.T, documented names, least int) {
	t.Helper()
	if len(documented) < least {
		t.Errorf("found only %d names in the manual, want at least %d", len(documented), least)
	}
	for _, name := range s.missing(documented) {
		t.Errorf("the manual of 1.3.0 shows this, and it is gone: %s", name)
	}
}

// manual has the user docs of 1.3.0, and the source files that they refer to, by their path in the repository.
type manual map[string]string

func releasedManual(t *testing.T) manual {
	t.Helper()
	dir, m := t.TempDir(), manual{}
	version6.unpack(t, "manual.tar.gz", dir)
	check(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, name))
		m[name] = string(text)
		return err
	}))
	return m
}

// examples returns the files in a language, and the code blocks in it, by their place.
func (m manual) examples(language string) map[string]string {
	found := map[string]string{}
	block := regexp.MustCompile("(?s)```" + language + `(?: \w+)?\n(.*?)` + "```")
	for name, text := range m {
		if strings.HasSuffix(name, "."+language) {
			found[name] = text
		}
		for i, match := range block.FindAllStringSubmatch(text, -1) {
			found[fmt.Sprintf("%s, example %d", name, i+1)] = match[1]
		}
	}
	return found
}

var (
	routeInText = regexp.MustCompile(`(?:\b(GET|POST|PUT|PATCH|DELETE) )?((?:/ofrep)?/v1/[\w./-]*\w)`)
	pathValue   = regexp.MustCompile(`\{\w+\}`)
)

// undescribedPaths are in the manual, but are no routes of the OpenAPI document.
var undescribedPaths = []string{
	"/v1/KINDS",              // a placeholder
	"/v1/logs", "/v1/traces", // of an OTLP collector
	"/v1/prometheus", "/v1/prometheus/api/v1", "/v1/regions/NAME/api", // prefixes
}

func TestDocumentedRoutesExist(t *testing.T) {
	t.Parallel()
	var document struct{ Paths map[string]map[string]any }
	check(t, json.Unmarshal(goCommand(t, "run", "./e2e/openapi"), &document))
	documented, served := names{}, names{}
	for name, text := range releasedManual(t) {
		for _, match := range routeInText.FindAllStringSubmatch(text, -1) {
			if !slices.Contains(undescribedPaths, match[2]) && !strings.HasSuffix(name, ".proto") {
				documented.add("%s %s", match[1], match[2])
			}
		}
	}
	for path, methods := range document.Paths {
		either := "(?:" + strings.ToUpper(strings.Join(slices.Collect(maps.Keys(methods)), " |")) + " )?"
		route := regexp.MustCompile("^" + either + pathValue.ReplaceAllString(path, `[^/]+`) + "$")
		for name := range documented {
			served[name] = served[name] || route.MatchString(name)
		}
	}
	served.require(t, documented, 100)
}

var (
	referenceEntry = regexp.MustCompile("(?m)^## (.+)$|^\\| `([^`]+)`")
	protoEntry     = regexp.MustCompile(`(?m)^(?:message|enum|service) (\w+)|^ +(?:optional )?(rpc .*\)|[\w<>,. ]+ = \d+)`)
)

// entries returns each entry of a text with the heading above it. The first group of the pattern is a heading, the second an entry.
func entries(pattern *regexp.Regexp, text string) names {
	found, heading := names{}, ""
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		if match[1] != "" {
			heading = match[1]
		}
		found.add("%s: %s", heading, match[2])
	}
	return found
}

// Other tests check that today's files agree with the code.
func TestDocumentedFieldsAttributesAndMethodsExist(t *testing.T) {
	t.Parallel()
	generated := []string{"docs/objects.md", "docs/reference/agent.md", "docs/reference/terraform.md", "docs/reference/metrics.md"}
	for name, released := range releasedManual(t) {
		pattern := referenceEntry
		if strings.HasSuffix(name, ".proto") {
			pattern = protoEntry
		} else if !slices.Contains(generated, name) {
			continue
		}
		t.Run(filepath.Base(name), func(t *testing.T) {
			today, err := os.ReadFile(filepath.Join(harness.Root(t), name))
			check(t, err)
			entries(pattern, string(today)).require(t, entries(pattern, released), 3)
		})
	}
}

// snippetHeader precedes an example that shows only a function.
const snippetHeader = `package example

import (
	"context"
	"fmt"
	"io"

	"google.golang.org/grpc"

	"github.com/debvisor/debvisor/api/client/grpcpool"
	debvisorv1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
)

`

func TestDocumentedGoExamplesCompile(t *testing.T) {
	t.Parallel()
	examples := releasedManual(t).examples("go")
	if len(examples) != 2 {
		t.Errorf("found the examples %v, want the gRPC client and the plugin", slices.Sorted(maps.Keys(examples)))
	}
	for place, source := range examples {
		t.Run(place, func(t *testing.T) {
			if !strings.Contains(source, "\npackage ") {
				source = snippetHeader + source
			}
			file := filepath.Join(t.TempDir(), "example.go")
			check(t, os.WriteFile(file, []byte(source), 0o600))
			goCommand(t, "build", "-o", os.DevNull, file)
		})
	}
}

func TestRemovalsAreDetected(t *testing.T) {
	t.Parallel()
	const page = "## vm\n\n| `cpus` | integer |\n\n## pool\n\n| `cpus` | integer |\n"
	const proto = "service VMs {\n  rpc Get(In) returns (Out);\n}\nmessage In {\n  string name = 1;\n}\n"
	const helpText = "Usage:\n  debvisor list [flags]\n\nAliases:\n  list, ls\n\nFlags:\n  -w, --watch   Watch\n"
	describe := func(old, changed string) names {
		edit := func(text string) string { return strings.Replace(text, old, changed, 1) }
		s := entries(referenceEntry, edit(page))
		maps.Copy(s, entries(protoEntry, edit(proto)))
		s.addHelp("debvisor list", edit(helpText))
		return s
	}
	for _, c := range []struct{ old, changed, want string }{
		{"integer", "number", ""},
		{"cpus", "cores", "vm: cpus"},
		{"= 1", "= 2", "In: string name = 1"},
		{"(Out)", "(stream Out)", "VMs: rpc Get(In) returns (Out)"},
		{"debvisor list [", "debvisor [", "debvisor list\ndebvisor list: --watch\ndebvisor list: --watch -w\ndebvisor list: alias ls"},
		{"list, ls", "list", "debvisor list: alias ls"},
		{"-w, ", "    ", "debvisor list: --watch -w"},
	} {
		if got := strings.Join(describe(c.old, c.changed).missing(describe("", "")), "\n"); got != c.want {
			t.Errorf("after replacing %q with %q, missing is %q, want %q", c.old, c.changed, got, c.want)
		}
	}
}

func goCommand(t *testing.T, args ...string) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir, cmd.Stderr = harness.Root(t), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go %v: %v\n%s", args, err, &stderr)
	}
	return out
}
