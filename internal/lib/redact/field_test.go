package redact

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestEveryTagInTheSourceTakesEffect(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("../../../api/*.go")
	if err != nil || len(files) == 0 {
		t.Fatalf("no source: %v", err)
	}
	tag := regexp.MustCompile(`json:"(\w+).* private:"(\w*)`)
	known := map[string]Level{}
	for path, level := range levels() {
		name := path[strings.LastIndex(path, ".")+1:]
		known[name] = max(known[name], level)
	}
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range tag.FindAllStringSubmatch(string(source), -1) {
			if want := levelNames[match[2]]; want == 0 || known[match[1]] != want {
				t.Errorf("%s: field %s declares the level %q, and has %d", file, match[1], match[2], known[match[1]])
			}
		}
	}
}

func TestEveryPrivateFieldIsHiddenAtItsLevelInEveryForm(t *testing.T) {
	t.Parallel()
	for field, level := range levels() {
		for _, form := range []string{`{"%s": "canary"}`, `{"path": ["%s"], "after": "canary"}`, `"changed: %s from canary to nothing"`} {
			got, err := JSON(fmt.Appendf(nil, form, field))
			if err != nil || strings.Contains(string(got), "canary") != (level < Command) {
				t.Errorf("%s has the level %d: got %s, %v", field, level, got, err)
			}
		}
		row := PlanRow(fmt.Appendf(nil, `{"vm": {"%s": "canary"}}`, field))
		if strings.Contains(string(row), "canary") != (level < Credential) || !StaysInCluster(api.KindVM, field) {
			t.Errorf("%s has the level %d: got %s", field, level, row)
		}
	}
}

// A field without a tag is public, so one that may hold anything, or is named like a secret, needs a decision.
func TestEverySuspiciousFieldIsPrivateOrKnownToBePublic(t *testing.T) {
	t.Parallel()
	public := []string{
		"proposal.steps.changes.before", "proposal.steps.changes.after", // hidden according to the change's path
		"factor.secret",        // never sent to a client
		"certificate.key_hash", // of a public key
	}
	suspicious := regexp.MustCompile(`[._](password|passphrase|token|hash|private_key|script|command|env|headers|body|data)$`)
	seen := map[reflect.Type]bool{} // errors contain errors
	var visit func(path string, field reflect.Type)
	visit = func(path string, field reflect.Type) {
		if Command.Hides(path) || slices.Contains(public, path) {
			return
		}
		switch kind := field.Kind(); {
		case kind == reflect.Pointer, kind == reflect.Slice, kind == reflect.Map:
			visit(path, field.Elem())
		case kind == reflect.Struct && !seen[field]:
			seen[field] = true
			for f := range field.Fields() {
				if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); f.IsExported() && name != "-" {
					visit(strings.TrimSuffix(path+"."+name, "."), f.Type)
				}
			}
		case kind == reflect.Interface, kind == reflect.Uint8, kind == reflect.String && suspicious.MatchString(path):
			t.Errorf("%s needs the tag private, or an entry in this test", path)
		}
	}
	for _, kind := range api.Kinds() {
		visit(kind.Name, reflect.TypeOf(kind.New()))
	}
}
