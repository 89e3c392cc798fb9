package input

import (
	"errors"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/debvisor/debvisor/api"
)

// parseYAML reads one YAML document; nil if it is empty. Aliases are not expanded, so the result is no larger than
// the text. The error quotes nothing of the text, which may hold passwords.
func parseYAML(field, text string) (*yaml.Node, *api.Error) {
	d := yaml.NewDecoder(strings.NewReader(text))
	var document, second yaml.Node
	err := d.Decode(&document)
	if err == nil {
		if err = d.Decode(&second); err == nil {
			return nil, api.Invalid(field, "has a second YAML document in line %d; cloud-init would ignore both", second.Line)
		}
	}
	if !errors.Is(err, io.EOF) {
		why := strings.TrimPrefix(err.Error(), "yaml: ")
		if strings.Contains(why, "anchor") {
			why = "a value starts with * and is not quoted"
		}
		invalid := api.Invalid(field, "is not valid YAML: %s", why)
		if strings.Contains(text, "\t") {
			return nil, invalid.Do("indent with spaces, not tabs")
		}
		return nil, invalid
	}
	if len(document.Content) == 0 || document.Content[0].Tag == "!!null" {
		return nil, nil
	}
	return document.Content[0], nil
}

// resolve follows an alias.
func resolve(n *yaml.Node) *yaml.Node {
	if n != nil && n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// child is the value of a key in a mapping, or nil. Of duplicate keys the last counts, as in cloud-init.
func child(n *yaml.Node, key string) *yaml.Node {
	if n == nil || n.Kind != yaml.MappingNode {
		return nil
	}
	for i := len(n.Content) - 2; i >= 0; i -= 2 {
		if n.Content[i].Value == key {
			return resolve(n.Content[i+1])
		}
	}
	return nil
}

// find returns the first node at or below n that matches, or nil.
func find(n *yaml.Node, match func(*yaml.Node) bool) *yaml.Node {
	if n == nil || match(n) {
		return n
	}
	for _, inner := range n.Content {
		if found := find(inner, match); found != nil {
			return found
		}
	}
	return nil
}
