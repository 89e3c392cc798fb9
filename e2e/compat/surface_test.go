package compat_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"iter"
	"maps"
	"os"
	"os/exec"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	_ "github.com/debvisor/debvisor/api/rpc/debvisor/v1" // registers the descriptors
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lint"
)

// surface is a set of lines. Each line describes one thing that users can depend on.
type surface map[string]bool

func (s surface) add(format string, args ...any) {
	s[strings.TrimSpace(fmt.Sprintf(format, args...))] = true
}

// missing returns the lines of a frozen list that are not in s.
func (s surface) missing(list []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(line string) bool { return s[line] })
}

func TestNothingThatWasReleasedIsRemoved(t *testing.T) {
	t.Parallel()
	s := surface{}
	s.addHTTP(t, goCommand(t, "run", "./e2e/openapi"))
	s.addGRPC()
	s.addObjectHCL()
	for _, name := range spec.Functions() {
		s.add("hcl function %s", name)
	}
	s.addTaggedHCL(t)
	for _, p := range compiledPackages(t, lint.Module+"/api", lint.Module+"/api/client") {
		s.addGo(p)
	}
	var list []string
	for _, r := range releases {
		text := r.expected(t, "surface.txt", func() string {
			s.addAllCommands(t, "debvisor")
			return strings.Join(slices.Sorted(maps.Keys(s)), "\n") + "\n"
		})
		list = append(list, strings.Split(strings.TrimSpace(text), "\n")...)
	}
	slices.Sort(list)
	list = slices.Compact(list)
	s.addCommands(t, list)
	for _, line := range s.missing(list) {
		t.Errorf("removed or changed since a release: %s", line)
	}
}

func TestRemovalsAreDetected(t *testing.T) {
	t.Parallel()
	const source = "package p\ntype VM struct { Name string `json:\"name\"` }\nfunc (*VM) Start(force bool) {}\n"
	const document = `{"paths": {"/vms": {"get": {"parameters": [{"in": "query", "name": "at", "schema": {"type": "integer"}}]}}}}`
	const helpText = "Usage:\n  debvisor list [flags]\n\nAliases:\n  list, ls\n\nFlags:\n  -w, --watch   Watch\n"
	describe := func(old, changed string) surface {
		s, edit := surface{}, strings.NewReplacer(old, changed).Replace
		file, err := lint.NewFile("p.go", []byte(edit(source)))
		check(t, err)
		p, err := new(types.Config).Check("p", file.Fset, []*ast.File{file.Syntax}, nil)
		check(t, err)
		s.addGo(p)
		s.addHTTP(t, []byte(edit(document)))
		s.addHelp("debvisor list", edit(helpText))
		return s
	}
	list := slices.Sorted(maps.Keys(describe("", "")))
	for _, c := range []struct{ old, changed, want string }{
		{"force", "hard", ""},
		{"{ Name", "{ Added int; Name", ""},
		{`json:"name"`, `json:"title"`, "go p.VM.Name json name"},
		{"force bool", "force int", "go (*p.VM).Start func(bool)"},
		{`"at"`, `"index"`, "http GET /vms query at integer"},
		{"debvisor list [", "debvisor [", "cli debvisor list\ncli debvisor list: --watch\ncli debvisor list: --watch -w\n" +
			"cli debvisor list: alias ls"},
		{"list, ls", "list", "cli debvisor list: alias ls"},
		{"-w, ", "    ", "cli debvisor list: --watch -w"},
	} {
		if got := strings.Join(describe(c.old, c.changed).missing(list), "\n"); got != c.want {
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

// schema is the part of a JSON schema that clients depend on.
type schema struct {
	Ref                  string `json:"$ref"`
	Type                 any    // a name, or a list of names
	Items                *schema
	Properties           map[string]*schema
	AdditionalProperties json.RawMessage // a schema, or a boolean
	Enum                 []any
}

func (s surface) addHTTP(t *testing.T, openAPI []byte) {
	type body struct {
		Content map[string]struct{ Schema *schema }
		Headers map[string]any
	}
	var doc struct {
		Components struct{ Schemas map[string]*schema }
		Paths      map[string]map[string]struct {
			Parameters []struct {
				In, Name string
				Schema   *schema
			}
			RequestBody body
			Responses   map[string]body
		}
	}
	check(t, json.Unmarshal(openAPI, &doc))
	addBody := func(at string, b body) {
		for media, content := range b.Content {
			s.addSchema(at+" "+media, content.Schema)
		}
		for header := range b.Headers {
			s.add("%s header %s", at, header)
		}
	}
	for name, one := range doc.Components.Schemas {
		s.addSchema("http schema "+name, one)
	}
	for route, methods := range doc.Paths {
		for method, op := range methods {
			at := "http " + strings.ToUpper(method) + " " + route
			s.add("%s", at)
			for _, p := range op.Parameters {
				s.addSchema(at+" "+p.In+" "+p.Name, p.Schema)
			}
			addBody(at+" request", op.RequestBody)
			for status, response := range op.Responses {
				s.add("%s response %s", at, status)
				addBody(at+" response "+status, response)
			}
		}
	}
}

func (s surface) addSchema(at string, one *schema) {
	if one == nil {
		return
	}
	if one.Ref != "" {
		s.add("%s %s", at, path.Base(one.Ref))
	} else {
		s.add("%s %v", at, cmp.Or[any](one.Type, "any"))
	}
	s.addSchema(at+"[]", one.Items)
	for name, property := range one.Properties {
		s.addSchema(at+"."+name, property)
	}
	if values := new(schema); json.Unmarshal(one.AdditionalProperties, values) == nil {
		s.addSchema(at+"{}", values)
	}
	for _, value := range one.Enum {
		s.add("%s = %v", at, value)
	}
}

func (s surface) addGRPC() {
	protoregistry.GlobalFiles.RangeFilesByPackage("debvisor.v1", func(file protoreflect.FileDescriptor) bool {
		s.addMessages(file)
		for service := range each(file.Services()) {
			for m := range each(service.Methods()) {
				s.add("grpc %s(%s, stream=%t) (%s, stream=%t)",
					m.FullName(), m.Input().Name(), m.IsStreamingClient(), m.Output().Name(), m.IsStreamingServer())
			}
		}
		return true
	})
}

func (s surface) addMessages(parent interface {
	Messages() protoreflect.MessageDescriptors
	Enums() protoreflect.EnumDescriptors
}) {
	for enum := range each(parent.Enums()) {
		for value := range each(enum.Values()) {
			s.add("grpc %s = %d", value.FullName(), value.Number())
		}
	}
	for message := range each(parent.Messages()) {
		s.addMessages(message)
		for f := range each(message.Fields()) {
			kind := f.Kind().String()
			if f.Message() != nil {
				kind = string(f.Message().FullName())
			}
			s.add("grpc %s = %d %s %s", f.FullName(), f.Number(), f.Cardinality(), kind)
		}
	}
}

// each iterates over the lists of protoreflect.
func each[T any](list interface {
	Len() int
	Get(int) T
}) iter.Seq[T] {
	return func(yield func(T) bool) {
		for i := 0; i < list.Len() && yield(list.Get(i)); i++ {
		}
	}
}

// compiledPackages reads the types of packages from the build cache, which is quicker than checking their source.
func compiledPackages(t *testing.T, paths ...string) (packages []*types.Package) {
	exports := map[string]string{}
	listed := goCommand(t, append([]string{"list", "-export", "-f={{.ImportPath}} {{.Export}}"}, paths...)...)
	for line := range strings.Lines(string(listed)) {
		name, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[name] = file
	}
	compiled := importer.ForCompiler(token.NewFileSet(), "gc", func(name string) (io.ReadCloser, error) { return os.Open(exports[name]) })
	for _, name := range paths {
		p, err := compiled.Import(name)
		check(t, err)
		packages = append(packages, p)
	}
	return packages
}

func (s surface) addGo(p *types.Package) {
	for _, name := range slices.DeleteFunc(p.Scope().Names(), func(name string) bool { return !token.IsExported(name) }) {
		at := p.Name() + "." + name
		switch o := p.Scope().Lookup(name).(type) {
		case *types.TypeName:
			s.addGoType(at, o.Type())
		case *types.Const:
			s.add("go %s const %s", at, typeText(o.Type()))
		default:
			s.add("go %s %s", at, typeText(o.Type()))
		}
	}
}

func (s surface) addGoType(at string, t types.Type) {
	switch under := t.Underlying().(type) {
	case *types.Struct:
		s.add("go %s type struct", at)
		for i := range under.NumFields() {
			if f := under.Field(i); f.Exported() {
				s.add("go %s.%s %s", at, f.Name(), typeText(f.Type()))
				if name, _, _ := strings.Cut(reflect.StructTag(under.Tag(i)).Get("json"), ","); name != "" {
					s.add("go %s.%s json %s", at, f.Name(), name)
				}
			}
		}
	case *types.Interface:
		s.add("go %s type interface", at)
	default:
		s.add("go %s type %s", at, typeText(under))
	}
	for receiver, of := range map[string]types.Type{at: t, "*" + at: types.NewPointer(t)} {
		for method := range types.NewMethodSet(of).Methods() {
			if method.Obj().Exported() {
				s.add("go (%s).%s %s", receiver, method.Obj().Name(), typeText(method.Type()))
			}
		}
	}
}

// parameterName matches the names in signatures, which callers do not depend on.
var parameterName = regexp.MustCompile(`(\(|, )\w+ `)

func typeText(t types.Type) string {
	return parameterName.ReplaceAllString(types.TypeString(t, (*types.Package).Name), "$1")
}
