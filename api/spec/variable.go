package spec

import (
	"context"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/typeexpr"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"
)

// Variable is the declaration of a variable.
type Variable struct {
	Name        string
	Type        string // e.g. "string" or "list(number)"; "any" if it declares none
	Description string
	Default     string // as Options.Vars takes it; empty for null
	Required    bool   // it has no default
	Secret      bool   // it names a secret: the files contain secret(var.NAME)
}

// Variables lists the variables of a set of files in the order written. It needs no values and evaluates no objects.
// Problems are reported as by Parse.
func Variables(files []File) ([]Variable, error) { return variables(files, nil) }

// VariablesContext is Variables with the time limit of ParseContext.
func VariablesContext(ctx context.Context, files []File) ([]Variable, error) {
	return inTime(ctx, func(stop <-chan struct{}) ([]Variable, error) { return variables(files, stop) })
}

func variables(files []File, stop <-chan struct{}) ([]Variable, error) {
	p := newParser(Options{SizeMax: ObjectSizeMax})
	p.scope.meter.stop = stop
	secrets := map[string]bool{}
	for _, body := range p.readAll(files) {
		findSecretVariables(body, secrets)
	}
	if err := p.problems.err(); err != nil {
		return nil, err
	}
	var out []Variable
	for _, b := range p.scope.named(p.variables) {
		want, ok := p.scope.declaredType(b)
		if !ok {
			continue
		}
		name := b.Labels[0]
		v := Variable{Name: name, Type: typeexpr.TypeString(want), Required: b.Body.Attributes["default"] == nil, Secret: secrets[name]}
		v.Description = p.scope.text(b.Body.Attributes["description"])
		if !v.Required {
			v.Default = p.scope.defaultText(b)
		}
		out = append(out, v)
	}
	if err := p.problems.err(); err != nil {
		return nil, err
	}
	return out, nil
}

func findSecretVariables(body *hclsyntax.Body, found map[string]bool) {
	_ = hclsyntax.VisitAll(body, func(n hclsyntax.Node) hcl.Diagnostics { // it only returns what this function does
		call, ok := n.(*hclsyntax.FunctionCallExpr)
		if !ok || call.Name != "secret" || len(call.Args) != 1 {
			return nil
		}
		t, diags := hcl.AbsTraversalForExpr(call.Args[0])
		if !diags.HasErrors() && len(t) == 2 && t.RootName() == "var" {
			found[nameOf(t)] = true
		}
		return nil
	})
}

func (s *scope) defaultText(b *hclsyntax.Block) string {
	value, ok := s.variable(b, nil)
	if !ok {
		return ""
	}
	text, err := toText(value)
	if err != nil {
		_ = s.problems.addf(b.LabelRanges[0], "the default of variable %q %v", b.Labels[0], err)
	}
	return text
}

// named returns the variable or output blocks that have a name of their own, and reports the others.
func (s *scope) named(blocks []*hclsyntax.Block) []*hclsyntax.Block {
	if len(blocks) > LocalsMax {
		s.problems.limit(position(blocks[LocalsMax].TypeRange), "more than %d %ss (LocalsMax)", LocalsMax, blocks[0].Type)
		return nil
	}
	var out []*hclsyntax.Block
	at := map[string]hcl.Range{}
	for _, b := range blocks {
		if len(b.Labels) != 1 {
			_ = s.problems.addf(b.TypeRange, `%s needs exactly one name, e.g. %s "size"`, described(b), b.Type)
			continue
		}
		name := b.Labels[0]
		if first, ok := at[name]; ok {
			_ = s.problems.addf(b.LabelRanges[0], "%s %q is declared twice; first at %s", b.Type, name, position(first))
			continue
		}
		at[name] = b.LabelRanges[0]
		out = append(out, b)
	}
	return out
}

func described(b *hclsyntax.Block) string {
	if b.Type == "output" {
		return "an output"
	}
	return "a " + b.Type
}

// grammar is the content of a block that belongs to the language and declares no object.
type grammar struct {
	required, optional []string           // attributes
	blocks             map[string]grammar // without names
}

var variableGrammar = grammar{
	optional: []string{"type", "default", "description"},
	blocks:   map[string]grammar{"validation": {required: []string{"condition", "error_message"}}},
}

// check reports whether a block follows the grammar.
func (g grammar) check(b *hclsyntax.Block, p *problems) bool {
	ok := true
	known := slices.Concat(g.required, g.optional)
	for _, a := range ordered(b.Body.Attributes) {
		if !slices.Contains(known, a.Name) {
			suggest(p.addf(a.NameRange, "unknown attribute %q of %s", a.Name, described(b)), a.Name, known)
			ok = false
		}
	}
	for _, name := range g.required {
		if ok && b.Body.Attributes[name] == nil {
			_ = p.addf(b.TypeRange, "%s needs the attribute %s", described(b), name)
			ok = false
		}
	}
	for _, inner := range b.Body.Blocks {
		content, allowed := g.blocks[inner.Type]
		switch {
		case !allowed:
			_ = p.addf(inner.TypeRange, "%s cannot contain blocks of the type %q", described(b), inner.Type)
		case len(inner.Labels) > 0:
			_ = p.addf(inner.LabelRanges[0], "the block %q does not take a name", inner.Type)
		case content.check(inner, p):
			continue
		}
		ok = false
	}
	return ok
}

// declaredType checks the declaration of a variable, and returns its type.
func (s *scope) declaredType(b *hclsyntax.Block) (cty.Type, bool) {
	if !variableGrammar.check(b, s.problems) {
		return cty.NilType, false
	}
	a := b.Body.Attributes["type"]
	if a == nil {
		return cty.DynamicPseudoType, true
	}
	t, diags := typeexpr.TypeConstraint(a.Expr)
	return t, !s.problems.diagnostics(diags)
}

// validate runs the validation blocks of a variable. At the first failure the value becomes unknown, so later conditions
// can rely on earlier ones, and the objects do not report the same mistake again.
func (s *scope) validate(b *hclsyntax.Block) {
	name := b.Labels[0]
	for _, rule := range b.Body.Blocks {
		if s.vars[name].IsKnown() && !s.holds(name, rule.Body) {
			s.vars[name] = cty.DynamicVal
		}
	}
}

func (s *scope) holds(variable string, rule *hclsyntax.Body) bool {
	condition := rule.Attributes["condition"].Expr
	v, ok := s.eval(condition, nil)
	if !ok || !v.IsKnown() {
		return ok
	}
	v, err := convert.Convert(v, cty.Bool)
	if err != nil || v.IsNull() {
		_ = s.problems.addf(condition.Range(), "condition must be true or false")
		return false
	}
	if v.False() {
		message := strings.Join(strings.Fields(s.text(rule.Attributes["error_message"])), " ")
		_ = s.problems.addf(condition.Range(), "invalid value for variable %q: %.*s", variable, messageLengthMax, clean(message))
	}
	return v.True()
}

// messageLengthMax is how many characters of an error_message are shown.
const messageLengthMax = 1000

// text evaluates an optional string attribute. It is empty after a problem.
func (s *scope) text(a *hclsyntax.Attribute) string {
	if a == nil {
		return ""
	}
	v, ok := s.eval(a.Expr, nil)
	if !ok || !v.IsKnown() || v.IsNull() {
		return ""
	}
	text, err := decodeText(v)
	if err != nil {
		_ = s.problems.addf(a.Expr.Range(), "%s %v", a.Name, err)
	}
	return text
}
