package spec

import "encoding/json"

// Output is the value of an output block. It never holds a secret.
type Output struct {
	Name        string
	Description string
	Text        string // a string as it is, and any other value in HCL syntax
	JSON        json.RawMessage
}

var outputGrammar = grammar{required: []string{"value"}, optional: []string{"description"}}

// evalOutputs evaluates the output blocks, and omits those whose value is null.
func (p *parser) evalOutputs() []Output {
	var out []Output
	for _, b := range p.scope.named(p.outputs) {
		if p.problems.tooMuch || !outputGrammar.check(b, &p.problems) {
			continue
		}
		expr := b.Body.Attributes["value"].Expr
		v, ok := p.scope.eval(expr, nil)
		if !ok || !v.IsWhollyKnown() || v.IsNull() {
			continue
		}
		o := Output{Name: b.Labels[0], Description: p.scope.text(b.Body.Attributes["description"])}
		encoded, err := encode(v, (*encoder).json, ValueSizeMax)
		if err == nil {
			o.Text, err = toText(v)
		}
		if err != nil {
			_ = p.problems.addf(expr.Range(), "output %q %v", o.Name, err)
			continue
		}
		o.JSON = json.RawMessage(encoded)
		if p.scope.spend(int64(len(o.JSON)+len(o.Text)), expr.Range()) {
			out = append(out, o)
		}
	}
	return out
}
