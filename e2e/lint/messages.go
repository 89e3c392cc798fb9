package lint

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// foreignText, in a comment on the same line, allows reading the message of another program that has no codes.
const foreignText = "// foreign text: "

const messageAdvice = " branches on a message: use a code or a field; mark another program's message with " + foreignText + "PROGRAM"

// messageNames are the names of the fields and variables that hold sentences for people.
const messageNames = `(?:error|(?:reason|message|note|warning|problem)s?|description|summary|detail|obstacle|why)`

var (
	messageName = regexp.MustCompile(`(?i)^` + messageNames + `$`)
	textSearch  = regexp.MustCompile(`^(strings\.(Contains|Has|Cut|Index|LastIndex|EqualFold)\w*|.+\.(MatchString|Find\w*String\w*))$`)
	textWrapper = regexp.MustCompile(`^strings\.(To|Trim)`)

	scriptMessage = `\b` + messageNames + `(?:\[\w+\])?(?:\??\.(?:toLowerCase|trim)\(\))?(?: \?\? ''\))?`
	scriptBranch  = regexp.MustCompile(strings.Join([]string{
		scriptMessage + `\??\.(?:includes|startsWith|endsWith|indexOf|match|matchAll|search)\([^)]*\)`,
		`(?:typeof [\w.?]*)?` + scriptMessage + " [!=]== ['\"`][^'\"`]+.",
		`\.(?:test|exec)\([\w.?]*` + scriptMessage + `[) ]`,
		`switch \([\w.?]*` + scriptMessage + `\)`,
	}, "|"))
)

// Messages finds product code that branches on the words of a message. It goes by names, because types would need a compiler.
// Testing for an empty message, or comparing two messages, is allowed.
func Messages(files []*File) []Finding {
	var found []Finding
	sentences := sentenceConstants(files)
	for _, f := range files {
		var branches []Finding
		switch {
		case f.Generated || f.Test() || strings.HasSuffix(f.Path, ".test.ts") || strings.HasPrefix(f.Path, "e2e/"):
		case f.Syntax != nil:
			branches = goBranches(f, sentences)
		case strings.HasSuffix(f.Path, ".ts") || strings.HasSuffix(f.Path, ".svelte"):
			branches = scriptBranches(f)
		}
		for _, b := range branches {
			if !strings.Contains(strings.Split(string(f.Source), "\n")[b.Line-1], foreignText) {
				found = append(found, b)
			}
		}
	}
	return found
}

// scriptHint selects the few lines that are worth the slower pattern.
var scriptHint = []string{"== ", ".includes(", "sWith(", ".indexOf(", ".match", ".search(", ".test(", ".exec(", "switch ("}

func scriptBranches(f *File) (found []Finding) {
	for i, line := range strings.Split(string(f.Source), "\n") {
		if !slices.ContainsFunc(scriptHint, func(hint string) bool { return strings.Contains(line, hint) }) {
			continue
		}
		for _, branch := range scriptBranch.FindAllString(line, -1) {
			if !strings.HasPrefix(branch, "typeof ") {
				found = append(found, Finding{File: f.Path, Line: i + 1, Text: branch + messageAdvice})
			}
		}
	}
	return found
}

// sentenceConstants has the names that are declared with a text of several words, unlike those of codes.
func sentenceConstants(files []*File) map[string]bool {
	names := map[string]bool{}
	for _, f := range slices.DeleteFunc(goFiles(files), (*File).Test) {
		ast.Inspect(f.Syntax, func(n ast.Node) bool {
			spec, ok := n.(*ast.ValueSpec)
			if !ok {
				return true
			}
			for i, value := range spec.Values {
				if text, ok := value.(*ast.BasicLit); ok && strings.Contains(text.Value, " ") {
					names[spec.Names[i].Name] = true
				}
			}
			return true
		})
	}
	return names
}

func goBranches(f *File, sentences map[string]bool) (found []Finding) {
	for _, decl := range f.Syntax.Decls {
		scope := messageScope{sentences: sentences, variables: map[string]bool{}}
		ast.Inspect(decl, func(n ast.Node) bool {
			scope.track(n)
			for _, branch := range scope.branches(n) {
				found = append(found, f.finding(branch.Pos(), "%s%s", types.ExprString(branch), messageAdvice))
			}
			return true
		})
	}
	return found
}

// messageScope follows messages through the variables of one declaration.
type messageScope struct{ sentences, variables map[string]bool }

func (s messageScope) track(n ast.Node) {
	switch n := n.(type) {
	case *ast.AssignStmt:
		for i, value := range n.Rhs {
			if name, ok := n.Lhs[i].(*ast.Ident); ok {
				s.variables[name.Name] = s.isMessage(value)
			}
		}
	case *ast.RangeStmt:
		if name, ok := n.Value.(*ast.Ident); ok {
			s.variables[name.Name] = s.isMessage(n.X)
		}
	}
}

func (s messageScope) branches(n ast.Node) (found []ast.Expr) {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		compares := n.Op == token.EQL || n.Op == token.NEQ
		if compares && (s.isMessage(n.X) && s.isWording(n.Y) || s.isMessage(n.Y) && s.isWording(n.X)) {
			return []ast.Expr{n}
		}
	case *ast.SwitchStmt:
		for _, statement := range n.Body.List {
			if clause, ok := statement.(*ast.CaseClause); ok && s.isMessage(n.Tag) && slices.ContainsFunc(clause.List, s.isWording) {
				found = append(found, clause.List...)
			}
		}
	case *ast.CallExpr:
		if len(n.Args) == 0 || !s.isMessage(n.Args[0]) {
			return nil
		}
		called := types.ExprString(n.Fun)
		if textSearch.MatchString(called) || called == "slices.Contains" && slices.ContainsFunc(n.Args, s.isWording) {
			return []ast.Expr{n}
		}
	}
	return found
}

func (s messageScope) isMessage(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.Ident:
		return s.variables[e.Name] || messageName.MatchString(e.Name)
	case *ast.SelectorExpr:
		return messageName.MatchString(e.Sel.Name) || e.Sel.Name == "Next" || e.Sel.Name == "Text" && s.isMessage(e.X)
	case *ast.IndexExpr:
		return s.isMessage(e.X)
	case *ast.CallExpr:
		if len(e.Args) > 0 {
			return s.isMessage(e.Args[0]) && textWrapper.MatchString(types.ExprString(e.Fun))
		}
		method, ok := e.Fun.(*ast.SelectorExpr)
		return ok && method.Sel.Name == "Error"
	}
	return false
}

func (s messageScope) isWording(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.BasicLit:
		return e.Kind == token.STRING && e.Value != `""`
	case *ast.BinaryExpr:
		return s.isWording(e.X) || s.isWording(e.Y)
	case *ast.Ident:
		return s.sentences[e.Name] && !s.isMessage(e)
	case *ast.SelectorExpr:
		return s.isWording(e.Sel)
	}
	return false
}
