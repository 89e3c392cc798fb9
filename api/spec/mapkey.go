package spec

import (
	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

// uniqueKey is a key of a map that refuses to repeat an earlier key. HCL would keep only the last value.
type uniqueKey struct {
	*hclsyntax.ParenthesesExpr // makes it a node of the syntax tree

	first bool            // each evaluation of the map starts with this key
	seen  map[string]bool // shared by the keys of the map
}

func guardKeys(e *hclsyntax.ObjectConsExpr) {
	seen := map[string]bool{}
	for i, item := range e.Items {
		e.Items[i].KeyExpr = &uniqueKey{&hclsyntax.ParenthesesExpr{Expression: item.KeyExpr, SrcRange: item.KeyExpr.Range()}, i == 0, seen}
	}
}

// Value implements hcl.Expression.
func (k *uniqueKey) Value(ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	if k.first {
		clear(k.seen)
	}
	v, diags := k.Expression.Value(ctx)
	if diags.HasErrors() {
		return v, diags
	}
	name, err := decodeText(v)
	if err != nil {
		return v, diags // HCL reports a key that is no string
	}
	if k.seen[name] {
		return v, append(diags, refusal(k.SrcRange, "the key %.80q is given twice; a key can have only one value", name)...)
	}
	k.seen[name] = true
	return v, diags
}

// UnwrapExpression lets the library see the keyword in object({name = string}).
func (k *uniqueKey) UnwrapExpression() hcl.Expression { return k.Expression }
