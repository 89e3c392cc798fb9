package cli

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// computedText stands for a part of a message that is only known when it is printed.
const computedText = "§"

var (
	formatVerb    = regexp.MustCompile(`%(\[\d+\])?[-+.\d]*[sdvqgfw]|\$\{[^}]*\}`)
	scriptLiteral = regexp.MustCompile("'[^'\n]*'|`[^`\n]*`|\"[^\"\n]*\"|<code>[^<{\n]*<")
	judgeSource   = regexp.MustCompile(`service\.(Report|Condition)\b|\*Condition\b`)
)

// sourceMessages returns the strings of the product that mention debvisor, by file.
func sourceMessages(t *testing.T, root string) map[string][]string {
	messages := map[string][]string{}
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := path != "." && strings.HasPrefix(entry.Name(), ".")
		if entry.IsDir() && (hidden || slices.Contains([]string{"e2e", "build", "testdata", "node_modules"}, entry.Name())) {
			return fs.SkipDir
		}
		kind := filepath.Ext(path)
		if !slices.Contains([]string{".go", ".ts", ".svelte"}, kind) || strings.HasSuffix(path, "test"+kind) {
			return nil
		}
		source, err := os.ReadFile(filepath.Join(root, path))
		if err != nil || !mayQuoteCommands(source) {
			return err
		}
		if kind == ".go" {
			messages[path], err = goMessages(source)
			return err
		}
		for _, literal := range scriptLiteral.FindAllString(string(source), -1) {
			messages[path] = append(messages[path], strings.TrimPrefix(literal[1:len(literal)-1], "code>"))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return messages
}

func mayQuoteCommands(source []byte) bool {
	return slices.ContainsFunc([]string{"debvisor ", "Condition", "service.Report", "cmdline."}, func(sign string) bool {
		return bytes.Contains(source, []byte(sign))
	})
}

// goMessages joins concatenated literals, and completes the commands of conditions, which omit the program's name.
func goMessages(source []byte) (messages []string, _ error) {
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	judges := judgeSource.Match(source)
	joined := map[ast.Node]bool{}
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.BasicLit, *ast.BinaryExpr:
			if !joined[node] {
				messages = append(messages, joinLiterals(node, joined))
			}
		case *ast.CallExpr:
			if command := advisedCommand(node, judges); command != nil {
				messages = append(messages, "run: debvisor "+joinLiterals(command, joined))
			}
		}
	}
	return messages, nil
}

func joinLiterals(node ast.Node, joined map[ast.Node]bool) string {
	joined[node] = true
	if sum, ok := node.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		return joinLiterals(sum.X, joined) + joinLiterals(sum.Y, joined)
	}
	if literal, ok := node.(*ast.BasicLit); ok {
		if text, err := strconv.Unquote(literal.Value); err == nil {
			return text
		}
	}
	return computedText
}

// advisedCommand returns the argument with which a call gives a condition or a backup verdict its command; nil if it does not.
func advisedCommand(call *ast.CallExpr, judges bool) ast.Expr {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return nil
	}
	switch name := method.Sel.Name; {
	case judges && (name == "Do" || name == "See") && !slices.Contains([]string{"api", "err"}, firstIdentifier(method)):
		return call.Args[0]
	case name == "New" && firstIdentifier(method) == "cmdline":
		return call.Args[0]
	}
	return nil
}

func firstIdentifier(chain ast.Node) string {
	for node := range ast.Preorder(chain) {
		if identifier, ok := node.(*ast.Ident); ok {
			return identifier.Name
		}
	}
	return ""
}

// quotation is a possible command in a message.
type quotation struct {
	words  []string
	marked bool // it follows a colon or "run", or is on a line of its own, so it is no prose
	toRun  bool // it is meant to be run as it stands, and is not just the name of a command
}

var (
	programName  = regexp.MustCompile("(^|[\\s\"`(])debvisor ")
	continuation = regexp.MustCompile(` *\\\n *`)
	shellWord    = regexp.MustCompile(`^ ((?:[^\s'"]*=)?(?:'[^']*'|"[^"]*")|\$\([^)]*\)|[^\s"` + "`" + `;()|<>#&[]+)`)
	instruction  = regexp.MustCompile(`(: |(^|\n)  +)$`)
	mention      = regexp.MustCompile("([\"`(]|\\b([Rr]un|[Ss]ee) )$")
	// proseWords end a command inside a sentence.
	proseWords = strings.Fields("a after again and as at before first for from if in instead is on once or so the then there to when with")
)

// quotationsIn finds each "debvisor" with the words that follow it, up to punctuation.
func quotationsIn(message string) (found []quotation) {
	if !strings.Contains(message, "debvisor ") {
		return nil
	}
	message = api.Reword(formatVerb.ReplaceAllString(message, computedText))
	message = continuation.ReplaceAllString(message, " ")
	for _, at := range programName.FindAllStringSubmatchIndex(message, -1) {
		before := message[:at[3]]
		rest := message[at[1]-1:]
		if strings.HasSuffix(before, `"`) { // help wraps its lines inside quotes
			rest = strings.ReplaceAll(rest, "\n", " ")
		}
		q := quotation{words: leadingWords(rest), toRun: instruction.MatchString(before)}
		q.marked = q.toRun || mention.MatchString(before)
		if len(q.words) > 0 {
			found = append(found, q)
		}
	}
	return found
}

func leadingWords(text string) (words []string) {
	for match := shellWord.FindStringSubmatch(text); match != nil; match = shellWord.FindStringSubmatch(text) {
		word := strings.TrimRight(match[1], ".,:")
		if word == "" { // a directory
			word = match[1]
		}
		words = append(words, word)
		if word != match[1] {
			break
		}
		text = text[len(match[0]):]
	}
	return words
}
