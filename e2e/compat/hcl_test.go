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

	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lint"
)

// addObjectHCL adds what the parser of object files allows inside the nested blocks with these headers.
func (s surface) addObjectHCL(headers ...string) {
	names, _ := allowedIn(headers)
	for _, name := range names {
		line := name // an attribute, unless the parser accepts it as a block with or without a label
		for _, header := range []string{name, name + ` "x"`} {
			inner := append(slices.Clone(headers), header)
			if _, isBlock := allowedIn(inner); isBlock {
				line = header + " {}"
				s.addObjectHCL(inner...)
			}
		}
		s.add("hcl %s", strings.Join(append(slices.Clone(headers), line), " "))
	}
}

// allowedIn puts an unknown attribute and an unknown block into nested blocks. The parser answers with the names that
// it allows there. ok is false if it rejects one of the headers.
func allowedIn(headers []string) (names []string, ok bool) {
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
		names = append(names, strings.Fields(strings.ReplaceAll(p.Err.Allowed, ",", ""))...)
	}
	slices.Sort(names)
	return slices.Compact(names), true
}

// addTaggedHCL adds the settings of agent.hcl and of policy tests, which are decoded by struct tags. It reads the source
// because the structs are not exported, and names settings by their blocks because the structs may be moved or renamed.
func (s surface) addTaggedHCL(t *testing.T) {
	type setting struct{ name, mode, goType string }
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
					name, mode, _ := strings.Cut(tag, ",")
					goType := qualifier.ReplaceAllString(types.ExprString(field.Type), "")
					structs[declared.Name.Name] = append(structs[declared.Name.Name], setting{name, mode, goType})
					nested[goType] = true
				}
			}
		}
	}
	var add func(at, goType string)
	add = func(at, goType string) {
		for _, one := range structs[goType] {
			s.add("%s %s", at, one.name)
			if one.mode != "" {
				s.add("%s %s: %s", at, one.name, one.mode)
			}
			add(at+" "+one.name, one.goType)
		}
	}
	for goType := range structs {
		if !nested[goType] {
			add("setting", goType)
		}
	}
}
