// Command lint is a tool for go vet -vettool, with the checks that .golangci.yml enables.
//
// The gate uses it because golangci-lint takes minutes to compile, and then compiles every test of every tier. go vet only checks
// their types, and keeps its results in the build cache. This module gives both programs the same versions of the checks.
package main

import (
	"encoding/json"
	"os"

	"golang.org/x/tools/go/analysis/unitchecker"
)

func main() {
	all := analyzers()
	if isDependency(os.Args[len(os.Args)-1]) {
		all = factFinders(all) // unitchecker would also run every check that reads facts, and discard its findings
	}
	unitchecker.Main(all...)
}

// isDependency reports whether the argument describes a package whose findings go vet does not want.
// unitchecker handles all other arguments, and reports errors.
func isDependency(argument string) bool {
	raw, err := os.ReadFile(argument)
	if err != nil {
		return false
	}
	var unit unitchecker.Config
	return json.Unmarshal(raw, &unit) == nil && unit.VetxOnly
}
