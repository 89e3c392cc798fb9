package compat_test

import (
	"errors"
	"go/ast"
	"go/types"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lint"
)

var (
	firstCell    = regexp.MustCompile("(?m)^\\| `[^|]*")
	functionName = regexp.MustCompile("`([a-z0-9]+)\\(")
)

// ownGrammars has the blocks whose attributes allowedIn cannot list.
const ownGrammars = `
variable "size" {
  default = 1
  validation {
    condition     = var.size > 0
    error_message = "The size must be positive."
  }
}

vm "new" {
  cpus   = 1
  memory = "64MiB"
}

moved {
  from = vm.old
  to   = vm.new
}
`

func TestDocumentedHCLExists(t *testing.T) {
	t.Parallel()
	m, documented, today := releasedManual(t), names{}, names{}
	for place, text := range m.examples("hcl") {
		documented.addExample(t, place, text)
	}
	cells := firstCell.FindAllString(m["docs/hcl.md"], -1)
	for _, match := range functionName.FindAllStringSubmatch(strings.Join(cells, ""), -1) {
		documented.add("%s()", match[1])
	}
	_, err := spec.Parse([]spec.File{{Name: "probe.hcl", Data: []byte(ownGrammars)}}, spec.Options{})
	check(t, err)
	today.addExample(t, "probe.hcl", ownGrammars)
	today.addObjectHCL("")
	today.addTaggedHCL(t)
	for _, name := range spec.Functions() {
		today.add("%s()", name)
	}
	today.require(t, documented, 400)
}

func (s names) addExample(t *testing.T, place, text string) {
	t.Helper()
	file, problems := hclsyntax.ParseConfig([]byte(text), place, hcl.InitialPos)
	if problems.HasErrors() {
		t.Fatal(problems)
	}
	s.addBody("", file.Body.(*hclsyntax.Body))
}

// addBody adds the attributes and blocks of an example, each after the types of the blocks around it.
func (s names) addBody(at string, body *hclsyntax.Body) {
	for name := range body.Attributes {
		s.add("%s %s", at, name)
	}
	for _, block := range body.Blocks {
		if at == "" && block.Type == "path" { // a policy of Vault
			continue
		}
		s.add("%s %s", at, block.Type)
		if block.Type != "locals" { // the user chooses those names
			s.addBody(at+" "+block.Type, block.Body)
		}
	}
}

// addObjectHCL adds what the parser of object files allows inside the nested blocks with these headers.
func (s names) addObjectHCL(at string, headers ...string) {
	allowed, _ := allowedIn(headers)
	for _, name := range allowed {
		s.add("%s %s", at, name)
		for _, header := range []string{name, name + ` "x"`} {
			inner := append(slices.Clone(headers), header)
			if _, isBlock := allowedIn(inner); isBlock {
				s.addObjectHCL(at+" "+name, inner...)
			}
		}
	}
}

// allowedIn puts an unknown attribute and an unknown block into nested blocks. The parser answers with the names that
// it allows there. ok is false if it rejects one of the headers.
func allowedIn(headers []string) (allowed []string, ok bool) {
	text := "qqqqqqqqqqqq = 1\nqqqqqqqqqqqq {}\n"
	for _, header := range slices.Backward(headers) {
		text = header + " {\n" + text + "}\n"
	}
	_, err := spec.Parse([]spec.File{{Name: "probe.hcl", Data: []byte(text)}}, spec.Options{})
	found, ok := errors.AsType[*spec.Error](err)
	if !ok {
		return nil, false
	}
	for _, p := range found.Problems {
		if p.At.Line <= len(headers) {
			return nil, false
		}
		allowed = append(allowed, strings.Fields(strings.ReplaceAll(p.Err.Allowed, ",", ""))...)
	}
	slices.Sort(allowed)
	return slices.Compact(allowed), true
}

// addTaggedHCL adds the settings of agent.hcl and of policy tests, which are decoded by struct tags. It reads the source
// because the structs are not exported, and names settings by their blocks because the structs may be moved or renamed.
func (s names) addTaggedHCL(t *testing.T) {
	type setting struct{ name, goType string }
	structs, nested := map[string][]setting{}, map[string]bool{}
	qualifier := regexp.MustCompile(`^[][*]*(\w+\.)?`)
	files, err := lint.Files(harness.Root(t))
	check(t, err)
	for _, f := range files {
		if f.Syntax == nil || f.Test() {
			continue
		}
		for node := range ast.Preorder(f.Syntax) {
			declared, ok := node.(*ast.TypeSpec)
			if !ok {
				continue
			}
			for node := range ast.Preorder(declared) {
				field, ok := node.(*ast.Field)
				if !ok || field.Tag == nil {
					continue
				}
				if tag := reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("hcl"); tag != "" {
					name, _, _ := strings.Cut(tag, ",")
					goType := qualifier.ReplaceAllString(types.ExprString(field.Type), "")
					structs[declared.Name.Name] = append(structs[declared.Name.Name], setting{name, goType})
					nested[goType] = true
				}
			}
		}
	}
	var add func(at, goType string)
	add = func(at, goType string) {
		for _, one := range structs[goType] {
			s.add("%s %s", at, one.name)
			add(at+" "+one.name, one.goType)
		}
	}
	for goType := range structs {
		if !nested[goType] {
			add("", goType)
		}
	}
}
