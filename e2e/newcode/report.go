package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/e2e/lint"
)

// parseReport reads the JSON of golangci-lint, or that of go vet, which is one object for each package.
func parseReport(raw []byte) ([]finding, error) {
	var golangci struct{ Issues []finding }
	if json.Unmarshal(raw, &golangci) == nil && golangci.Issues != nil {
		return golangci.Issues, nil
	}
	var all []finding
	for decoder := json.NewDecoder(bytes.NewReader(raw)); decoder.More(); {
		var packages map[string]map[string]json.RawMessage
		if err := decoder.Decode(&packages); err != nil {
			return nil, err
		}
		for id, results := range packages {
			for analyzer, result := range results {
				found, err := vetFindings(id, analyzer, result)
				if err != nil {
					return nil, err
				}
				all = append(all, found...)
			}
		}
	}
	slices.SortFunc(all, func(a, b finding) int {
		return cmp.Or(cmp.Compare(a.Pos.Filename, b.Pos.Filename), cmp.Compare(a.Pos.Line, b.Pos.Line), cmp.Compare(a.Text, b.Text))
	})
	return slices.DeleteFunc(slices.Compact(all), inGeneratedFile), nil
}

var vetPosition = regexp.MustCompile(`([^/:]+):(\d+):\d+$`)

// vetFindings takes the directory from the package's ID, because a cached result may name the files of another checkout.
func vetFindings(id, analyzer string, result json.RawMessage) (found []finding, _ error) {
	var diagnostics []struct{ Posn, Message string }
	if json.Unmarshal(result, &diagnostics) != nil {
		return nil, fmt.Errorf("%s failed on %s: %s", analyzer, id, result)
	}
	importPath, _, _ := strings.Cut(id, " ")
	dir := strings.TrimSuffix(strings.TrimPrefix(importPath, lint.Module+"/"), "_test")
	for _, d := range diagnostics {
		at := vetPosition.FindStringSubmatch(d.Posn)
		if at == nil {
			return nil, fmt.Errorf("%s reports no position in %s: %s", analyzer, id, d.Message)
		}
		line, _ := strconv.Atoi(at[2]) // the pattern admits only digits
		found = append(found, finding{analyzer, d.Message, position{path.Join(dir, at[1]), line}})
	}
	return found, nil
}

func inGeneratedFile(f finding) bool {
	header, err := parser.ParseFile(token.NewFileSet(), f.Pos.Filename, nil, parser.PackageClauseOnly|parser.ParseComments)
	return err == nil && ast.IsGenerated(header)
}
