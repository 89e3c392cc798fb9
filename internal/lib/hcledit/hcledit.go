// Package hcledit changes single settings of an HCL file, and leaves the rest of its text as it is.
package hcledit

import (
	"bytes"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"
)

// Setting is an attribute at the top of a file, or in a block without labels.
type Setting struct {
	Block string // empty: the top
	Name  string
	Value cty.Value // cty.NilVal removes the attribute
}

// Apply returns the text with the settings. It adds blocks that are missing.
func Apply(text []byte, settings ...Setting) ([]byte, error) {
	for _, s := range settings {
		if len(text) > 0 && !bytes.HasSuffix(text, []byte("\n")) {
			text = slices.Concat(text, []byte("\n"))
		}
		file, problems := hclsyntax.ParseConfig(text, "", hcl.InitialPos)
		if problems.HasErrors() {
			return nil, problems
		}
		text = s.apply(text, file.Body.(*hclsyntax.Body))
	}
	return text, nil
}

func (s Setting) apply(text []byte, top *hclsyntax.Body) []byte {
	body := top
	var block *hclsyntax.Block
	if s.Block != "" {
		body = &hclsyntax.Body{}
	}
	for _, b := range top.Blocks {
		if b.Type == s.Block {
			block = b
			body = b.Body
		}
	}
	have := body.Attributes[s.Name]
	if s.Value == cty.NilVal {
		if have == nil {
			return text
		}
		return splice(text, have.SrcRange.Start.Byte, have.SrcRange.End.Byte, "")
	}
	value := string(hclwrite.TokensForValue(s.Value).Bytes())
	line := s.Name + " = " + value + "\n"
	switch {
	case have != nil:
		return splice(text, have.EqualsRange.End.Byte, have.SrcRange.End.Byte, " "+value)
	case s.Block == "":
		return splice(text, len(text), len(text), line)
	case block == nil:
		return splice(text, len(text), len(text), s.Block+" {\n  "+line+"}\n")
	}
	start, end := block.OpenBraceRange.End.Byte, block.CloseBraceRange.Start.Byte
	inner := bytes.TrimRight(text[start:end], " \t\n")
	if block.OpenBraceRange.Start.Line == block.CloseBraceRange.Start.Line && len(inner) > 0 { // one line holds only one attribute
		inner = slices.Concat([]byte("\n  "), bytes.TrimSpace(inner))
	}
	return splice(text, start, end, string(inner)+"\n  "+line)
}

func splice(text []byte, start, end int, with string) []byte {
	return slices.Concat(text[:start], []byte(with), text[end:])
}
