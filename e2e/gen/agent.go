package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
)

const nodePackage = "cmd/debvisor/internal/node"

// agentPage documents agent.hcl from the comments of node.Config and of the structs of its blocks.
func agentPage(root string) ([]byte, error) {
	s, err := readAPI(filepath.Join(root, nodePackage))
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	b.WriteString("<!-- Written by make generate from the comments of node.Config; do not edit. -->\n\n# Agent configuration\n\n" +
		"The agent reads `/etc/debvisor/agent.hcl` when it starts. The file is optional, and flags of `debvisor agent` override it.\n" +
		"[agent.hcl](../deployment/agent.hcl) is an example. Settings of the whole cluster are in the [config object](../objects.md#config).\n")
	err = s.settings(&b, "Config")
	return b.Bytes(), err
}

// settings writes the attributes of a struct, and then a section for each of its blocks.
func (s *source) settings(b *bytes.Buffer, name string) error {
	b.WriteString("\n| Attribute | Type | Description |\n|---|---|---|\n")
	var blocks bytes.Buffer
	for _, field := range s.types[name].Fields.List {
		if field.Tag == nil { // not a setting
			continue
		}
		tag, _ := strconv.Unquote(field.Tag.Value)
		key, form, _ := strings.Cut(reflect.StructTag(tag).Get("hcl"), ",")
		comment := oneLine(field.Doc.Text() + " " + field.Comment.Text())
		if comment == "" {
			return fmt.Errorf("%s.%s has no comment, which the reference needs", name, field.Names[0].Name)
		}
		switch form {
		case "block":
			fmt.Fprintf(&blocks, "\n## Block `%s`\n\n%s%s.\n", key, strings.ToUpper(comment[:1]), comment[1:])
			var inner string
			ast.Inspect(field.Type, func(n ast.Node) bool {
				if id, ok := n.(*ast.Ident); ok {
					inner = id.Name
				}
				return true
			})
			if err := s.settings(&blocks, inner); err != nil {
				return err
			}
		case "label":
			fmt.Fprintf(b, "| %s | block label | %s |\n", key, comment)
		case "optional":
			fmt.Fprintf(b, "| `%s` | %s | %s |\n", key, s.typeText(field.Type), comment)
		default:
			fmt.Fprintf(b, "| `%s` | %s, required | %s |\n", key, s.typeText(field.Type), comment)
		}
	}
	b.Write(blocks.Bytes())
	return nil
}
