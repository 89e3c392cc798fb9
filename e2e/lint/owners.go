package lint

import (
	"fmt"
	"go/ast"
	"slices"
	"strings"
)

// Patterns for the rules of ADR 50.
const (
	internalEntries = "internal/client/... internal/lib/... internal/nodecall/... internal/release/... internal/service/..."
	generalLibs     = "internal/lib/..."
	serviceLibs     = "internal/service/*/lib/..."
	needState       = "fsm/... cluster/... agent/... internal/service/..."
)

// Owners checks that internal has only its five entries, and that no lib package reaches the state, even through other packages.
func Owners(packages []Package) []Finding {
	imports := map[string][]string{}
	for _, p := range packages {
		name := strings.TrimPrefix(p.ImportPath, Module+"/")
		for _, imported := range p.Imports {
			if ours, ok := strings.CutPrefix(imported, Module+"/"); ok {
				imports[name] = append(imports[name], ours)
			}
		}
	}
	var found []Finding
	for _, p := range packages {
		name := strings.TrimPrefix(p.ImportPath, Module+"/")
		if problem := ownerProblem(name, imports); problem != "" {
			found = append(found, Finding{File: name, Text: problem})
		}
	}
	return dedupe(found)
}

func ownerProblem(name string, imports map[string][]string) string {
	if matches("internal/...", name) && !matches(internalEntries, name) {
		return "has no owner; move it to internal/service/NOUN/lib, internal/lib or internal/client"
	}
	if !matches(generalLibs+" "+serviceLibs, name) {
		return ""
	}
	for _, imported := range imports[name] {
		if matches(generalLibs, name) && matches(serviceLibs, imported) {
			return fmt.Sprintf("imports %s; internal/lib belongs to no feature", imported)
		}
	}
	for _, reached := range reachable(name, imports) {
		if matches(needState, reached) && !matches(serviceLibs, reached) {
			return fmt.Sprintf("reaches %s; lower layers import lib packages, so these must work without the state", reached)
		}
	}
	return ""
}

// reachable lists the direct and indirect imports of a package, nearest first.
func reachable(name string, imports map[string][]string) []string {
	all := []string{name}
	for i := 0; i < len(all); i++ {
		for _, imported := range imports[all[i]] {
			if !slices.Contains(all, imported) {
				all = append(all, imported)
			}
		}
	}
	return all[1:]
}

// Routes compares the routes that api/httpd registers itself with a list that may only shrink. Paths are often computed, so the
// list names the handler of each registration.
func Routes(files []*File, listed []string) []Finding {
	var found []Finding
	left := slices.Clone(listed)
	for _, f := range goFiles(files) {
		if f.Dir() != "api/httpd" || f.Test() {
			continue
		}
		for node := range ast.Preorder(f.Syntax) {
			call, ok := node.(*ast.CallExpr)
			if !ok || len(call.Args) != 3 || lastName(call.Fun) != "handle" {
				continue
			}
			handler := lastName(call.Args[2])
			if at := slices.Index(left, handler); at >= 0 {
				left = slices.Delete(left, at, at+1)
			} else {
				found = append(found, f.finding(call.Pos(), "%s serves a new route; declare it in its service, with service.Handle", handler))
			}
		}
	}
	for _, handler := range left {
		found = append(found, Finding{File: "e2e/lint/testdata/routes.txt", Text: handler + " is no longer registered; delete its line"})
	}
	return found
}

// lastName is the name of the function that an expression refers to or calls, or "func" if it has none.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.CallExpr:
		return lastName(e.Fun)
	case *ast.IndexExpr:
		return lastName(e.X)
	}
	return "func"
}
