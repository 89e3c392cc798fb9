package spec

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// Setting is an attribute or a repeated block of a kind, which Edit can change.
type Setting struct {
	Path    string // as in HCL, with a dot after a block that is not repeated, e.g. quota.memory
	Boolean bool
	List    bool // a list, a map or a repeated block
	Block   bool

	fields []string // the path in JSON
	shape  shape
	secret bool // the value names a secret
	block  *block
}

// Size reports whether the setting is a number of bytes.
func (s Setting) Size() bool { return s.shape == size }

// NamesSecret reports whether the value is the name of a secret.
func (s Setting) NamesSecret() bool { return s.secret }

// Syntax describes the values that Edit takes, e.g. "a size, e.g. 2GiB". It is empty for a setting that belongs in a file,
// because it is confidential or has nested values.
func (s Setting) Syntax() string {
	switch {
	case s.Block:
		return "'ATTRIBUTE=VALUE ...' with " + strings.Join(s.block.textNames(), ", ")
	case s.secret:
		return "the name of a secret"
	}
	return syntaxes[s.shape]
}

var syntaxes = map[shape]string{
	text: "text", integer: "a whole number", float: "a number", size: "a size, e.g. 2GiB", duration: "a duration, e.g. 12h or 7d",
	boolean: "true or false", labels: "key=value pairs", texts: "a comma-separated list", integers: "comma-separated numbers",
}

// Settings lists the settings of a kind, without its tenant and labels.
func Settings(kind string) []Setting {
	if kindBlocks()[kind] == nil {
		return nil
	}
	return slices.DeleteFunc(settingsOf(kindBlocks()[kind], "", nil), func(s Setting) bool { return s.Path == "tenant" || s.Path == "labels" })
}

func settingsOf(b *block, prefix string, fields []string) (out []Setting) {
	for _, a := range b.attrs {
		if a.sensitive() {
			a.shape = secret // it has no syntax, and so no flag
		}
		out = append(out, Setting{Path: prefix + a.name, Boolean: a.shape == boolean, shape: a.shape, secret: a.reference == a.json(),
			List: a.shape == texts || a.shape == integers || a.shape == labels, fields: append(slices.Clone(fields), a.json())})
	}
	for i := range b.blocks {
		inner := &b.blocks[i]
		if path := append(slices.Clone(fields), inner.field); inner.many {
			out = append(out, Setting{Path: prefix + inner.name, List: true, Block: true, fields: path, block: inner})
		} else {
			out = append(out, settingsOf(inner, prefix+inner.name+".", path)...)
		}
	}
	return out
}

// Edit returns a copy of o in which the setting has the values, or with add has them after its present blocks. An empty
// value removes the setting. Lists are separated by commas, maps are KEY=VALUE pairs, and a block is
// "ATTRIBUTE=VALUE ATTRIBUTE=VALUE". The result is not validated.
func (s Setting) Edit(kind string, o api.Object, values []string, add bool) (api.Object, error) {
	value, err := s.parse(kind, values)
	if err != nil {
		return nil, err
	}
	raw, err := json.Marshal(o)
	if err != nil {
		return nil, err
	}
	var t tree
	d := json.NewDecoder(strings.NewReader(string(raw)))
	d.UseNumber()
	if err := d.Decode(&t); err != nil {
		return nil, err
	}
	setField(t, s.fields, value, add)
	if raw, err = json.Marshal(t); err != nil {
		return nil, err
	}
	out := NewObject(kind)
	return out, json.Unmarshal(raw, out)
}

// setField sets a nested field. A block that becomes empty is removed.
func setField(t tree, fields []string, value any, add bool) {
	if len(fields) > 1 {
		inner, _ := t[fields[0]].(tree)
		if inner == nil {
			inner = tree{}
		}
		if setField(inner, fields[1:], value, add); len(inner) == 0 {
			value = nil
		} else {
			value = inner
		}
	} else if have, _ := t[fields[0]].([]any); add {
		more, _ := value.([]any)
		value = append(have, more...)
	}
	if t[fields[0]] = value; value == nil {
		delete(t, fields[0])
	}
}

func (s Setting) parse(kind string, values []string) (any, error) {
	values = slices.DeleteFunc(slices.Clone(values), func(v string) bool { return v == "" })
	if len(values) == 0 {
		return nil, nil
	}
	if s.secret {
		return api.SecretName(values[0]), nil
	} else if !s.Block {
		joined := strings.Join(values, ",")
		return s.shape.fromText(withDNSSeconds(kind, s.shape, cty.StringVal(joined)).AsString())
	}
	var list []any
	for _, text := range values {
		t, err := s.block.fromText(text)
		if err != nil {
			return nil, err
		}
		list = append(list, t)
	}
	return list, nil
}

func (s shape) fromText(text string) (any, error) {
	if s != texts && s != integers && s != labels {
		return s.decode(cty.StringVal(text))
	}
	var list []cty.Value
	pairs := map[string]cty.Value{}
	for part := range strings.SplitSeq(text, ",") {
		key, value, ok := strings.Cut(strings.TrimSpace(part), "=")
		if s == labels && !ok {
			return nil, fmt.Errorf("expected KEY=VALUE, got %q", part)
		}
		if first, twice := pairs[key]; s == labels && twice && first.AsString() != value {
			return nil, fmt.Errorf("has two values for %q; a key can have only one", key)
		}
		list, pairs[key] = append(list, cty.StringVal(strings.TrimSpace(part))), cty.StringVal(value)
	}
	if s == labels {
		return s.decode(cty.MapVal(pairs))
	}
	return s.decode(cty.ListVal(list))
}

// assignment finds where an attribute begins, so that values may contain spaces.
var assignment = lazy.Regexp(`(?:^|\s+)([a-z_-][a-z0-9_-]*)=`)

// textAttributes are the attributes that fromText reads. One that may also come from a secret has a second name for that.
func (b *block) textAttributes() *block {
	flat := &block{}
	if b.label != "" {
		flat.attrs = append(flat.attrs, attribute{name: b.label})
	}
	for _, a := range b.attrs {
		if !a.sensitive() {
			flat.attrs = append(flat.attrs, a)
		}
		if a.reference != "" && a.reference != a.json() {
			flat.attrs = append(flat.attrs, attribute{name: a.reference, reference: a.reference})
		}
	}
	return flat
}

func (b *block) textNames() []string { return b.textAttributes().names() }

func (b *block) fromText(text string) (tree, error) {
	names := b.textNames()
	found := assignment().FindAllStringSubmatchIndex(text, -1)
	if len(found) == 0 || found[0][0] != 0 {
		return nil, fmt.Errorf("expected ATTRIBUTE=VALUE, got %q (attributes: %s)", text, strings.Join(names, ", "))
	}
	t := tree{}
	for i, at := range found {
		name, end := strings.ReplaceAll(text[at[2]:at[3]], "-", "_"), len(text)
		if i+1 < len(found) {
			end = found[i+1][0]
		}
		a := b.textAttributes().attr(name)
		if a == nil || t[a.json()] != nil {
			return nil, fmt.Errorf("unknown or repeated attribute %q (allowed: %s)", name, strings.Join(names, ", "))
		}
		value := strings.TrimSpace(text[at[1]:end])
		if a.reference == a.json() {
			value = api.SecretName(value)
		}
		var err error
		if t[a.json()], err = a.shape.fromText(value); err != nil {
			return nil, fmt.Errorf("%s %w", name, err)
		}
	}
	return t, nil
}
