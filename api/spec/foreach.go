package spec

import (
	"errors"
	"fmt"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

// blockWeight is what a block counts towards the size limits besides its values, so that empty blocks are bounded too.
const blockWeight = 256

// each is the element of a for_each that an object or a nested block is made for.
type each struct {
	key     string
	keyless bool // an object in a list; its position is no key, because reordering would then swap names
	value   cty.Value
	outer   *each // of the enclosing for_each, or nil
}

// object is the value of "each" in expressions.
func (e *each) object() cty.Value {
	attrs := map[string]cty.Value{"value": e.value}
	if !e.keyless {
		attrs["key"] = cty.StringVal(e.key)
	}
	if e.outer != nil {
		attrs["outer"] = e.outer.object()
	}
	return cty.ObjectVal(attrs)
}

// forEach evaluates a for_each. With keyless, a list may hold values that cannot serve as keys.
func (p *parser) forEach(a *hclsyntax.Attribute, outer *each, keyless bool) ([]*each, bool) {
	v, ok := p.scope.eval(a.Expr, outer)
	if !ok || !v.IsWhollyKnown() {
		return nil, false // the mistake is reported where it was made
	}
	if hasElements(v) && v.LengthInt() > ForEachMax {
		p.problems.limit(position(a.Expr.Range()), "for_each has %d elements, more than %d (ForEachMax)", v.LengthInt(), ForEachMax)
		return nil, false
	}
	elements, err := elementsOf(v, outer, keyless)
	if err != nil {
		_ = p.problems.addf(a.Expr.Range(), "for_each: %v", err)
	}
	return elements, err == nil
}

// elementsOf reads a map or object, or a list of distinct texts or numbers.
func elementsOf(v cty.Value, outer *each, keyless bool) ([]*each, error) {
	if v.IsNull() || !v.CanIterateElements() {
		return nil, errors.New("must be a map or a list of strings")
	}
	var out []*each
	seen := map[string]bool{}
	for it := v.ElementIterator(); it.Next(); {
		key, value := it.Element()
		if !isMap(v) {
			key = value
		}
		name, err := decodeText(key)
		switch {
		case err != nil && (!keyless || value.IsNull()):
			return nil, errors.New("a list element is not a string; use a map for complex values")
		case err == nil && seen[name]:
			return nil, fmt.Errorf("%q appears twice in the list", name)
		case err == nil:
			seen[name] = true
		}
		out = append(out, &each{key: name, keyless: err != nil, value: value, outer: outer})
	}
	return out, nil
}

// expandNested reads a nested block: once, or once for each element of its for_each.
func (d *decoder) expandNested(b *hclsyntax.Block, as *block, path string, t tree) {
	a := b.Body.Attributes["for_each"]
	if a == nil {
		d.block(b, as, path, t)
		return
	}
	outer := d.each
	elements, ok := d.forEach(a, outer, as.label == "" || b.Body.Attributes[as.label] != nil)
	if ok && !as.many && len(elements) > 1 {
		_ = d.problems.addf(a.Expr.Range(), "for_each has %d elements, but only one %s block is allowed", len(elements), b.Type)
		ok = false
	}
	if !ok {
		d.failed = true
		return
	}
	for _, element := range elements {
		d.each = element
		d.block(b, as, path, t)
		if d.failed {
			break
		}
	}
	d.each = outer
}

// label returns the name of a block: the attribute that replaces its label, or else the label, with the key of its for_each.
// field is the label's JSON path.
func (d *decoder) label(b *hclsyntax.Block, name, field string) string {
	d.ranges[field] = b.LabelRanges[0]
	if a := b.Body.Attributes[name]; a != nil {
		d.ranges[field] = a.Expr.Range()
		return d.requiredText(a)
	}
	if b.Body.Attributes["for_each"] == nil {
		return b.Labels[0]
	}
	if name != "name" { // a suffix makes no sense on a path or an address
		d.failed = true
		_ = d.problems.addf(b.TypeRange, "%s with for_each needs the attribute %s, e.g. %[2]s = each.key", b.Type, name)
	}
	return b.Labels[0] + "-" + d.each.key
}

func (d *decoder) requiredText(a *hclsyntax.Attribute) string {
	v, ok := d.scope.eval(a.Expr, d.each)
	if !ok || !v.IsKnown() {
		d.failed = true
		return ""
	}
	text, err := decodeText(v)
	if err != nil {
		d.failed = true
		_ = d.problems.addf(a.Expr.Range(), "%s: %v", a.Name, err)
	}
	return text
}

// fits counts a block, and reports whether the object and the set are still within their size limits.
func (d *decoder) fits(b *hclsyntax.Block) bool {
	if d.scope.spend(blockWeight, b.TypeRange) && d.scope.spent-d.spentBefore > ObjectSizeMax {
		d.problems.limit(position(b.TypeRange), "the blocks of one object have more than %d bytes (ObjectSizeMax)", ObjectSizeMax)
	}
	d.failed = d.failed || d.problems.tooMuch
	return !d.problems.tooMuch
}

// countAsForEach shows how to write Terraform's count.
func countAsForEach(count hclsyntax.Expression) string {
	n := "N"
	switch e := count.(type) {
	case *hclsyntax.LiteralValueExpr:
		if e.Val.Type() == cty.Number {
			n = e.Val.AsBigFloat().String()
		}
	case *hclsyntax.ScopeTraversalExpr:
		if len(e.Traversal) == 2 {
			n = e.Traversal.RootName() + "." + clean(nameOf(e.Traversal))
		}
	}
	return fmt.Sprintf("; write for_each = range(%s), and each.value for count.index", n)
}
