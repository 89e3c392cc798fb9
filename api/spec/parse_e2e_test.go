//go:build e2e

package spec_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

func TestLimitsHaveNamesAndActQuickly(t *testing.T) {
	t.Parallel()
	file := func(s string) []spec.File { return []spec.File{{Name: "f.hcl", Data: []byte(s)}} }
	double := "locals {\n a0 = \"xxxxxxxxxxxxxxxx\"\n"
	for i := range 60 {
		double += fmt.Sprintf(" a%d = \"${local.a%d}${local.a%d}\"\n", i+1, i, i)
	}
	square := "locals {\n n0 = 99999999999\n"
	for i := range 60 {
		square += fmt.Sprintf(" n%d = local.n%d * local.n%d\n", i+1, i, i)
	}
	cases := map[string]struct {
		files []spec.File
		want  string
	}{
		"a million blocks":    {file(strings.Repeat("tenant \"a\" {}\n", 1_000_000)), "FileSizeMax"},
		"a file of blocks":    {file(strings.Repeat("t{}\n", 200_000)), "BlocksMax"},
		"files":               {make([]spec.File, spec.FilesMax+1), "FilesMax"},
		"brackets":            {file("locals { a = " + strings.Repeat("[", 500_000)), "DepthMax"},
		"braces":              {file(strings.Repeat("a {", 300_000)), "DepthMax"},
		"templates":           {file("locals { a = " + strings.Repeat(`"${`, 200_000)), "DepthMax"},
		"nots":                {file("locals { a = " + strings.Repeat("!", 1_000_000) + "true }"), "OperatorsMax"},
		"sums":                {file("locals { a = 1" + strings.Repeat("+1", 400_000) + " }"), "OperatorsMax"},
		"conditions":          {file("locals { a = " + strings.Repeat("true?1:", 100_000) + "1 }"), "OperatorsMax"},
		"dots":                {file("locals { a = b" + strings.Repeat(".c", 400_000) + " }"), "OperatorsMax"},
		"directives":          {file("locals { a = \"" + strings.Repeat("%{if true}", 90_000) + "\" }"), "OperatorsMax"},
		"doubling":            {file(double + "}"), "ValueSizeMax"},
		"squaring":            {file(square + "}"), "NumberBitsMax"},
		"a huge number":       {file("locals { a = \"${1e999999999}\" }"), "ExpressionWeight"},
		"loops within loops":  {file("locals { a = [for a in range(1000) : [for b in range(1000) : [for c in range(1000) : 1]]] }"), "ExpressionWeight"},
		"for_each":            {file("locals {\n a = range(1000)\n b = concat(" + strings.Repeat("[for i in local.a : \"${i}\"], ", 11) + "[])\n}\ntenant \"a\" {\n for_each = { for i, x in local.b : i => x }\n}"), "ForEachMax"},
		"objects":             {file("locals {\n a = range(1000)\n}\n" + blocks(21, "tenant \"a%d\" {\n for_each = local.a\n}\n")), "ObjectsMax"},
		"locals":              {file("locals {\n" + blocks(1001, " a%d = 1\n") + "}"), "LocalsMax"},
		"variables":           {file(blocks(1001, "variable \"a%d\" { default = 1 }\n")), "LocalsMax"},
		"a large expression":  {file("variable \"x\" { default = \"" + strings.Repeat("x", 500_000) + "\" }\nlocals { a = \"" + strings.Repeat("${var.x}", 100) + "\" }"), "ExpressionWeight"},
		"joining large texts": {file("variable \"x\" { default = \"" + strings.Repeat("x", 500_000) + "\" }\nlocals { a = join(var.x, range(1000)) }"), "ExpressionWeight"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			start := time.Now()
			_, err := spec.Parse(c.files, spec.Options{})
			if err == nil || !strings.Contains(err.Error(), c.want) || api.CodeOf(err) != api.CodeLimit {
				t.Errorf("code %s: got %.300v, want %s", api.CodeOf(err), err, c.want)
			}
			// Without the limit it would be hours; a busy machine makes it half a minute.
			if took := time.Since(start); took > 5*time.Minute {
				t.Errorf("refused after %v", took)
			}
		})
	}
}

func TestEvaluationEndsAtItsLimitOfSteps(t *testing.T) {
	t.Parallel()
	if _, err := parse(busy); api.CodeOf(err) != api.CodeLimit || !strings.Contains(err.Error(), "StepsMax") {
		t.Errorf("got %v", err)
	}
}
