package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// commentTable lists the Go comment of each property of the OpenAPI document that has no doc tag, for api/openapi.
func commentTable(root string) ([]byte, error) {
	cmd := exec.Command("go", "run", "./e2e/openapi")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	document, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("run e2e/openapi: %w", err)
	}
	var doc struct {
		Components struct {
			Schemas map[string]struct{ Properties map[string]map[string]any }
		}
	}
	if err := json.Unmarshal(document, &doc); err != nil {
		return nil, fmt.Errorf("decode the OpenAPI document: %w", err)
	}
	var lines []string
	for _, dir := range []string{".", "catalog", "cost", "peering", "personal", "series", "telemetry"} {
		s, err := readAPI(filepath.Join(root, "api", dir))
		if err != nil {
			return nil, err
		}
		for name, schema := range doc.Components.Schemas {
			comments := s.comments(name)
			if len(comments) != len(schema.Properties) { // absent, or another package's type of the same name
				continue
			}
			for field, property := range schema.Properties {
				if comments[field] != "" && property["description"] == nil {
					lines = append(lines, fmt.Sprintf("%s.%s: %s\n", name, field, standalone(field, comments[field])))
				}
			}
		}
	}
	slices.Sort(lines)
	return []byte("# Written by make generate from the comments in api; do not edit. descriptions.txt overrides these entries.\n" +
		strings.Join(lines, "")), nil
}

// comments maps the JSON fields of a struct to their comments. Those of Meta are empty, because it is described once.
func (s *source) comments(name string) map[string]string {
	if s.types[name] == nil {
		return nil
	}
	comments := map[string]string{}
	for _, field := range s.types[name].Fields.List {
		if embedded, ok := field.Type.(*ast.Ident); ok && len(field.Names) == 0 {
			maps.Copy(comments, s.comments(embedded.Name))
		} else if field.Tag != nil {
			key, _, _ := strings.Cut(reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("json"), ",")
			if comments[key] = ""; name != "Meta" {
				comments[key] = oneLine(field.Doc.Text() + " " + field.Comment.Text())
			}
		}
	}
	delete(comments, "-")
	return comments
}

// continuation matches a comment that continues the name of its field, as in "Node // that issued it".
var continuation = regexp.MustCompile(`^(of|that|in which) `)

// standalone rewrites a comment for readers who see JSON, not the Go declaration.
func standalone(field, comment string) string {
	if continuation.MatchString(comment) {
		words := strings.NewReplacer("_ns", "", "_", " ", "vm", "VM", "url", "URL", "cpu", "CPU", "mac", "MAC", "sha256", "SHA-256")
		comment = words.Replace(field) + " " + comment
	}
	return strings.NewReplacer("nil:", "omitted:", "zero:", "omitted:").Replace(comment)
}
