package main

import (
	"cmp"
	"go/ast"
	"go/token"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/kisielk/errcheck/errcheck"
	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/passes/inline"
	"golang.org/x/tools/go/analysis/suite/vet"
	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"
	"honnef.co/go/tools/simple"
	"honnef.co/go/tools/staticcheck"
	"honnef.co/go/tools/stylecheck"
	"honnef.co/go/tools/unused"
)

// These settings match .golangci.yml.
const (
	columnsMax = 140
	addProblem = "(*github.com/debvisor/debvisor/api.problems).add" // it has already recorded the error that it returns
)

var (
	disabledChecks  = []string{"ST1000", "ST1003", "ST1016", "ST1020", "ST1021", "ST1022", "ST1023", "scannererr"}
	uncheckedIsFine = []string{"fmt.Fprint", "fmt.Fprintf", "fmt.Fprintln"}
)

func analyzers() []*analysis.Analyzer {
	all := []*analysis.Analyzer{
		{Name: "errcheck", Doc: "Find unchecked errors", Run: findUncheckedErrors},
		{Name: "lll", Doc: "Find long lines", Run: findLongLines},
		{Name: "unused", Doc: "Find unused code", Run: findUnused, Requires: []*analysis.Analyzer{unused.Analyzer.Analyzer}},
		inline.Analyzer,
	}
	for _, check := range slices.Concat(staticcheck.Analyzers, simple.Analyzers, stylecheck.Analyzers) {
		all = append(all, check.Analyzer)
	}
	all = append(all, vet.Suite...)
	return slices.DeleteFunc(all, func(a *analysis.Analyzer) bool { return slices.Contains(disabledChecks, a.Name) })
}

// factFinders returns the analyzers, among these and their requirements, that describe a package to its importers.
func factFinders(among []*analysis.Analyzer) (found []*analysis.Analyzer) {
	queue := slices.Clone(among)
	for i := 0; i < len(queue); i++ {
		a := queue[i]
		if len(a.FactTypes) > 0 && !slices.Contains(found, a) {
			found = append(found, a)
		}
		queue = append(queue, a.Requires...)
	}
	return found
}

func findUncheckedErrors(pass *analysis.Pass) (any, error) {
	checker := errcheck.Checker{Exclusions: errcheck.Exclusions{
		BlankAssignments: true,
		TypeAssertions:   true,
		Symbols:          slices.Concat(errcheck.DefaultExcludedSymbols, uncheckedIsFine),
	}}
	result := checker.CheckPackage(&packages.Package{Fset: pass.Fset, Syntax: pass.Files, Types: pass.Pkg, TypesInfo: pass.TypesInfo})
	recorded := recordedProblems(pass)
	for _, call := range result.Unique().UncheckedErrors {
		if pos := posOf(pass, call.Pos); !recorded[pos] {
			pass.Reportf(pos, "the error of %s is not checked", cmp.Or(call.SelectorName, call.FuncName, "this call"))
		}
	}
	return nil, nil
}

// recordedProblems returns the positions at which errcheck reports p.add(...) and chains such as p.add(...).Allow(...).
// Excluding Allow itself would also hide an error that was built and never returned.
func recordedProblems(pass *analysis.Pass) map[token.Pos]bool {
	positions := map[token.Pos]bool{}
	for _, file := range pass.Files {
		for node := range ast.Preorder(file) {
			if call, ok := node.(*ast.CallExpr); ok && beginsWithAdd(pass, call) {
				positions[call.Lparen] = true
			}
		}
	}
	return positions
}

func beginsWithAdd(pass *analysis.Pass, call *ast.CallExpr) bool {
	if callee := typeutil.StaticCallee(pass.TypesInfo, call); callee != nil && callee.FullName() == addProblem {
		return true
	}
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	receiver, ok := method.X.(*ast.CallExpr)
	return ok && beginsWithAdd(pass, receiver)
}

func findLongLines(pass *analysis.Pass) (any, error) {
	for _, syntax := range pass.Files {
		file := pass.Fset.File(syntax.Pos())
		source, err := pass.ReadFile(file.Name())
		if err != nil {
			return nil, err
		}
		for i, line := range strings.Split(string(source), "\n") {
			columns := utf8.RuneCountInString(line)
			if columns > columnsMax && !strings.HasPrefix(line, "//go:") {
				pass.Reportf(file.LineStart(i+1), "the line has %d columns; the limit is %d", columns, columnsMax)
			}
		}
	}
	return nil, nil
}

func findUnused(pass *analysis.Pass) (any, error) {
	result := pass.ResultOf[unused.Analyzer.Analyzer].(unused.Result)
	for _, object := range result.Unused {
		// A generic declaration has several objects, and one use is enough.
		same := func(other unused.Object) bool { return other.Position == object.Position }
		if object.Kind != "type param" && !slices.ContainsFunc(result.Used, same) {
			pass.Reportf(posOf(pass, object.Position), "%s %s is unused", object.Kind, object.Name)
		}
	}
	return nil, nil
}

func posOf(pass *analysis.Pass, at token.Position) token.Pos {
	for _, syntax := range pass.Files {
		if file := pass.Fset.File(syntax.Pos()); file.Name() == at.Filename {
			return file.Pos(at.Offset)
		}
	}
	return pass.Files[0].Pos()
}
