package spec

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/hashicorp/hcl/v2"
	hcljson "github.com/hashicorp/hcl/v2/json"
	"github.com/zclconf/go-cty/cty"
)

// fileValue is the value that a variable file gives to a variable.
type fileValue struct {
	value cty.Value
	at    hcl.Range
}

// ParseVarFile reads a variable file, which holds NAME = VALUE lines in HCL or one JSON object. It returns the values as
// Options.Vars takes them, without those that are null. Problems are reported as by Parse.
func ParseVarFile(f File) (map[string]string, error) {
	p := newParser(Options{SizeMax: ObjectSizeMax})
	p.readVarFile(f)
	out := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(p.scope.assigned)) {
		a := p.scope.assigned[name]
		text, err := toText(a.value)
		if err != nil {
			_ = p.problems.addf(a.at, "variable %q %v", name, err)
		}
		if !a.value.IsNull() {
			out[name] = text
		}
	}
	if err := p.problems.err(); err != nil {
		return nil, err
	}
	return out, nil
}

// readVarFile assigns the values of a variable file, in place of earlier ones.
func (p *parser) readVarFile(f File) {
	decoded, ok := p.decode(f)
	if !ok {
		return
	}
	start := bytes.TrimSpace(decoded.Data)
	if len(start) == 0 { // after a failed download, every variable would return to its default
		_ = p.problems.addf(hcl.Range{Filename: f.Name}, "the variable file is empty").Do("to set no variables, write a comment or {}")
		return
	}
	if start[0] == '{' || start[0] == '[' {
		p.readJSONVariables(decoded)
		return
	}
	body := p.read(f)
	if body == nil {
		return
	}
	for _, b := range body.Blocks {
		_ = p.problems.addf(b.TypeRange, "a variable file may contain only NAME = VALUE lines, not the block %q", b.Type)
	}
	for _, a := range ordered(body.Attributes) {
		if word := hcl.ExprAsKeyword(a.Expr); word != "" && len(a.Expr.Variables()) > 0 {
			_ = p.problems.addf(a.Expr.Range(), "the value of %s needs double quotes", a.Name)
		} else if v, ok := p.scope.constant(a.Expr); ok {
			p.scope.assigned[a.Name] = fileValue{v, a.NameRange}
		}
	}
}

func (p *parser) readJSONVariables(f File) {
	if !p.scanJSON(f) {
		return
	}
	file, diags := hcljson.Parse(f.Data, f.Name)
	if p.problems.diagnostics(diags) {
		return
	}
	attrs, diags := file.Body.JustAttributes()
	if p.problems.diagnostics(diags) {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(attrs)) {
		a := attrs[name]
		v, diags := a.Expr.Value(nil) // without a context, strings are not templates
		if !p.problems.diagnostics(diags) && p.scope.measure(v, a.NameRange) >= 0 {
			p.scope.assigned[name] = fileValue{v, a.NameRange}
		}
	}
}

// scanJSON checks the syntax, nesting and numbers of a file before the recursive parser sees it.
func (p *parser) scanJSON(f File) bool {
	dec := json.NewDecoder(bytes.NewReader(f.Data))
	dec.UseNumber()
	here := func() hcl.Range {
		before := f.Data[:dec.InputOffset()]
		line := before[bytes.LastIndexByte(before, '\n')+1:]
		return hcl.Range{Filename: f.Name, Start: hcl.Pos{Line: bytes.Count(before, []byte("\n")) + 1, Column: len(bytes.Runes(line)) + 1}}
	}
	for depth := 0; depth <= DepthMax; {
		token, err := dec.Token()
		if errors.Is(err, io.EOF) {
			return true
		}
		if err != nil {
			_ = p.problems.addf(here(), "invalid JSON: %s", clean(err.Error()))
			return false
		}
		switch token {
		case json.Delim('{'), json.Delim('['):
			depth++
		case json.Delim('}'), json.Delim(']'):
			depth--
		}
		if n, ok := token.(json.Number); ok && holdsHugeNumber(cty.StringVal(n.String())) {
			p.problems.limit(position(here()), "%s", hugeNumber)
			return false
		}
	}
	p.problems.limit(position(here()), "brackets are nested more than %d deep (DepthMax)", DepthMax)
	return false
}
