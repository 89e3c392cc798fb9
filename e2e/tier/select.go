package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/doc"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/e2e/lint"
)

// testFile is a file with tests.
type testFile struct {
	root  string // of the module
	path  string // slash-separated, relative to root
	tests []string
}

var testName = regexp.MustCompile(`^(Test|Fuzz)($|\P{Ll})`)

// findTestFiles reads every test file below root, whatever its build constraints.
func findTestFiles(root string) ([]testFile, error) {
	files, err := lint.Files(root)
	if err != nil {
		return nil, fmt.Errorf("find tests: %w", err)
	}
	var found []testFile
	for _, f := range files {
		if !f.Test() {
			continue
		}
		file := testFile{root: root, path: f.Path}
		for _, decl := range f.Syntax.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && fn.Recv == nil && fn.Name.Name != "TestMain" && testName.MatchString(fn.Name.Name) {
				file.tests = append(file.tests, fn.Name.Name)
			}
		}
		for _, example := range doc.Examples(f.Syntax) {
			if example.Output != "" || example.EmptyOutput {
				file.tests = append(file.tests, "Example"+example.Name)
			}
		}
		found = append(found, file)
	}
	return found, nil
}

func (f testFile) builds(tags []string) bool {
	ctx := build.Default
	ctx.BuildTags = tags
	ok, err := ctx.MatchFile(filepath.Split(filepath.Join(f.root, f.path)))
	return ok || err != nil // go test reports a malformed constraint
}

// in reports whether one of the patterns, such as ./fsm, fsm/ or ./api/..., names the file's package.
func (f testFile) in(patterns []string) bool {
	dir := path.Dir(f.path)
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		pattern = path.Clean(pattern)
		parent, recursive := strings.CutSuffix(pattern, "/...")
		return pattern == "..." || dir == parent || recursive && strings.HasPrefix(dir, parent+"/")
	})
}

// tests returns the tests of a file that the step runs.
func (s step) tests(f testFile) []string {
	if len(s.packages) > 0 && !f.in(s.packages) || f.in(s.except) || !f.builds(s.tags) {
		return nil
	}
	if s.requires != "" && f.builds(without(s.tags, s.requires)) {
		return nil
	}
	var taken []string
	for _, other := range s.after {
		taken = append(taken, other.tests(f)...)
	}
	return slices.DeleteFunc(slices.Clone(f.tests), func(name string) bool {
		return slices.Contains(taken, name) || s.only != nil && !s.only.MatchString(name) || s.skip != nil && s.skip.MatchString(name)
	})
}

func without(tags []string, tag string) []string {
	return slices.DeleteFunc(slices.Clone(tags), func(t string) bool { return t == tag })
}

// filter is what RUN, PKG and FRESH select.
type filter struct {
	run      string
	packages []string
	fresh    bool // no cached results
}

var parenthesized = regexp.MustCompile(`\([^()]*\)`)

// check refuses a filter that would omit tests that the user asked for.
func (f filter) check(files []testFile) error {
	if strings.Contains(f.run, "/") && strings.Contains(parenthesized.ReplaceAllString(f.run, ""), "|") {
		return errors.New("RUN names subtests, so its alternatives need parentheses, e.g. (A|B)/(x|y)")
	}
	for _, pattern := range f.packages {
		if !slices.ContainsFunc(files, func(file testFile) bool { return file.in([]string{pattern}) }) {
			return fmt.Errorf("PKG names %s, which has no tests", pattern)
		}
	}
	return nil
}

// arguments returns the arguments of go test for the step, or nil if the filter leaves it no test.
func (s step) arguments(files []testFile, f filter) ([]string, error) {
	top, subtests, nested := strings.Cut(f.run, "/")
	wanted, err := regexp.Compile(top)
	if err != nil {
		return nil, fmt.Errorf("RUN is not a valid pattern: %w", err)
	}
	names, packages := map[string]bool{}, map[string]bool{}
	for _, file := range files {
		for _, name := range s.tests(file) {
			if wanted.MatchString(name) && (len(f.packages) == 0 || file.in(f.packages)) {
				names[name], packages["./"+path.Dir(file.path)] = true, true
			}
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	// A tag only adds files, so a step that omits some of them has to name its tests.
	run := f.run
	if s.requires != "" || s.only != nil || s.after != nil {
		run = exactly(slices.Sorted(maps.Keys(names)))
		if nested {
			run += "/" + subtests
		}
	}
	// The flag -race sets the tag race. The linter runs vet.
	args := []string{"-vet=off", "-tags=" + strings.Join(without(s.tags, "race"), ","), "-run=" + run}
	if !s.cached || f.fresh {
		args = slices.Insert(args, 0, "-count=1")
	}
	if s.skip != nil {
		args = append(args, "-skip="+s.skip.String())
	}
	args = append(args, s.flags...)
	for _, pkg := range s.first {
		if packages[pkg] {
			args = append(args, pkg)
			delete(packages, pkg)
		}
	}
	return append(args, slices.Sorted(maps.Keys(packages))...), nil
}
