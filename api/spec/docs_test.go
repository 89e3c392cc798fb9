package spec_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

func TestEveryExampleOfTheReferenceParses(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/hcl.md")
	if err != nil {
		t.Fatal(err)
	}
	parts, kinds := strings.Split(string(page), "```hcl\n"), map[string]bool{}
	if len(parts) < 10 {
		t.Fatalf("the reference has %d examples", len(parts)-1)
	}
	for i, part := range parts[1:] {
		code, _, ok := strings.Cut(part, "```")
		if !ok {
			t.Fatalf("example %d has no end", i)
		}
		set, err := spec.Parse([]spec.File{{Name: fmt.Sprintf("example-%d.hcl", i), Data: []byte(code)}}, spec.Options{})
		if err != nil {
			t.Errorf("%v\n%s", err, code)
			continue
		}
		for _, o := range set.Objects {
			kinds[o.Kind] = true
		}
	}
	for _, k := range api.Kinds() {
		if k.UserEdits && !kinds[k.Name] && !inGuide(t, k.Name) {
			t.Errorf("neither the reference nor a guide shows a %s", k.Name)
		}
	}
	for _, f := range spec.Functions() {
		if !strings.Contains(string(page), "`"+f+"(") {
			t.Errorf("the reference does not tell of the function %s", f)
		}
	}
}

func TestExamplesParse(t *testing.T) {
	t.Parallel()
	for name, want := range map[string][]string{
		"first-vm":   {"vm/default/web"},
		"cloud-init": {"network/default/office", "vm/default/shop"},
		"shop":       {"network/default/lan", "volume/default/orders", "vm/default/web-1", "vm/default/web-2", "vm/default/web-3", "vm/default/db"},
	} {
		path := "../../docs/examples/" + name + ".hcl"
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		set, err := spec.Parse([]spec.File{{Name: path, Data: text}}, spec.Options{Set: spec.SetName(path)})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, o := range set.Objects {
			got = append(got, o.Kind+"/"+o.Key)
		}
		if strings.Join(got, " ") != strings.Join(want, " ") || set.Name != name {
			t.Errorf("%s: set %s with %v, want %v", name, set.Name, got, want)
		}
	}
}

// inGuide reports whether a guide has an example of the kind.
func inGuide(t *testing.T, kind string) bool {
	t.Helper()
	pages, err := filepath.Glob("../../docs/guide/*.md")
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(pages, func(page string) bool {
		text, err := os.ReadFile(page)
		return err == nil && strings.Contains(string(text), "\n"+kind+` "`)
	})
}
