package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/debvisor/debvisor/cmd/debvisor/internal/phrase"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// The values of -o.
const (
	formatTable = "table"
	formatWide  = "wide"
	formatJSON  = "json"
	formatYAML  = "yaml"
)

func formats() []string { return []string{formatTable, formatWide, formatJSON, formatYAML} }

// extraFormats is the annotation with a command's own values of -o, separated by spaces.
const extraFormats = "formats"

// checkFormat refuses an unknown -o before anything is done.
func (a *app) checkFormat(cmd *cobra.Command) error {
	allowed := append(formats(), strings.Fields(cmd.Annotations[extraFormats])...)
	for _, f := range allowed {
		if a.format == f {
			return nil
		}
	}
	return usage(cmd, "output %q is unknown (allowed: %s)%s", a.format, strings.Join(allowed, ", "), phrase.DidYouMean(a.format, allowed))
}

// structured reports whether the output is for programs.
func (a *app) structured() bool { return a.format == formatJSON || a.format == formatYAML }

// emit writes v as JSON or YAML, or adds it to the list that forEach makes.
func (a *app) emit(v any) error {
	if a.gathered != nil {
		*a.gathered = append(*a.gathered, v)
		return nil
	}
	var raw []byte
	var err error
	if a.format == formatYAML {
		raw, err = encodeYAML(v)
	} else {
		raw, err = encodeJSON(v, "  ")
	}
	if err != nil {
		return err
	}
	_, err = a.out.Write(raw)
	return err
}

// emitLine writes v as one line of JSON, or as one YAML document: for output
// that goes on.
func (a *app) emitLine(v any) error {
	if a.format == formatYAML {
		a.printf("---\n")
		return a.emit(v)
	}
	raw, err := encodeJSON(v, "")
	if err != nil {
		return err
	}
	_, err = a.out.Write(raw)
	return err
}

// forEach calls f for every name, until one fails. Programs get what f emits
// as it is for one name, and as a list for several.
func (a *app) forEach(names []string, f func(name string) error) (err error) {
	if a.structured() && len(names) > 1 {
		gathered := []any{}
		a.gathered = &gathered
		defer func() {
			a.gathered = nil
			if len(gathered) > 0 {
				err = errors.Join(a.emit(gathered), err)
			}
		}()
	}
	for _, name := range names {
		if err := f(name); err != nil {
			return err
		}
	}
	return nil
}

// say writes a line for people. Where it is too long it goes on below, behind
// so many spaces.
func (a *app) say(indent int, text string) {
	a.printf("%s\n", wrap(clean(text), a.limit(), indent, 0))
}

// result writes v for programs, or the text for people.
func (a *app) result(v any, format string, args ...any) error {
	if a.structured() {
		return a.emit(v)
	}
	a.printf(format+"\n", args...)
	return nil
}

// encodeJSON renders v with a newline. Characters that could change what a
// terminal shows are escaped; the value stays the same.
func encodeJSON(v any, indent string) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", indent)
	if err := e.Encode(v); err != nil {
		return nil, fmt.Errorf("encode JSON: %w", err)
	}
	return escapeInvisible(b.Bytes()), nil
}

func escapeInvisible(raw []byte) []byte {
	hidden := func(r rune) bool {
		return r >= 0x7f && r < 0xa0 || r >= 0xa0 && r <= 0xffff && unicode.Is(unicode.Cf, r)
	}
	if bytes.IndexFunc(raw, hidden) < 0 {
		return raw
	}
	var b bytes.Buffer
	for _, r := range string(raw) {
		if hidden(r) {
			fmt.Fprintf(&b, `\u%04x`, r)
			continue
		}
		b.WriteRune(r)
	}
	return b.Bytes()
}

// encodeYAML renders v with the names and the order that it has in JSON.
func encodeYAML(v any) ([]byte, error) {
	raw, err := encodeJSON(v, "")
	if err != nil {
		return nil, err
	}
	var node yaml.Node
	if err := yaml.Unmarshal(raw, &node); err != nil {
		return nil, fmt.Errorf("encode YAML: %w", err)
	}
	blockStyle(&node)
	var b bytes.Buffer
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	if err := e.Encode(&node); err != nil {
		return nil, fmt.Errorf("encode YAML: %w", err)
	}
	return b.Bytes(), e.Close()
}

// ambiguousYAML matches strings that stay quoted because YAML 1.1 readers, such as Ansible, would take
// them for a boolean ("off") or a base 60 number (some MAC addresses).
var ambiguousYAML = lazy.Regexp(`^(?i:y|n|yes|no|on|off|[-+]?[0-9][0-9_]*(:[0-5]?[0-9])+(\.[0-9_]*)?)$`)

func blockStyle(n *yaml.Node) {
	if n.Tag != "!!str" || !ambiguousYAML().MatchString(n.Value) {
		n.Style = 0
	}
	for _, c := range n.Content {
		blockStyle(c)
	}
}
