package spec

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"
)

// How many times larger than bytesOf a value its encoding may be. The weigher relies on these factors.
const (
	jsonGrowthMax = 8  // an escaped character takes six bytes
	yamlGrowthMax = 32 // every element is also indented
)

// yamlKeyMax keeps a key within the 1,024 characters that YAML readers look ahead for its colon.
const yamlKeyMax = 1000

// encoder writes a known value as text. Unlike the libraries' encoders, it stops at a size limit.
type encoder struct {
	out     strings.Builder
	sizeMax int64
	err     error // continues a sentence about the value
}

func encode(v cty.Value, format func(*encoder, cty.Value), sizeMax int64) (string, error) {
	e := &encoder{sizeMax: sizeMax}
	format(e, v)
	return e.out.String(), e.err
}

// encodeFunc returns jsonencode or yamlencode.
func encodeFunc(format func(*encoder, cty.Value), growthMax int64) function.Function {
	return function.New(&function.Spec{
		Params: []function.Parameter{{Name: "value", Type: cty.DynamicPseudoType, AllowNull: true, AllowDynamicType: true}},
		Type:   function.StaticReturnType(cty.String),
		Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
			if !args[0].IsWhollyKnown() {
				return cty.UnknownVal(cty.String), nil
			}
			text, err := encode(args[0], format, grown(plus(bytesOf(args[0]), numberWeight), growthMax))
			if err != nil {
				return cty.NilVal, function.NewArgErrorf(0, "it %v", err)
			}
			return cty.StringVal(text), nil
		},
	})
}

// toText is the reverse of fromText. Null is the empty text.
func toText(v cty.Value) (string, error) {
	switch {
	case v.IsNull():
		return "", nil
	case v.Type().IsPrimitiveType():
		return decodeText(v)
	}
	return encode(v, (*encoder).hcl, ValueSizeMax)
}

func (e *encoder) write(text string) {
	if e.err == nil && int64(e.out.Len()+len(text)) > e.sizeMax {
		e.err = fmt.Errorf("is too large or too deeply nested: its text has more than %d bytes", e.sizeMax)
	}
	if e.err == nil {
		e.out.WriteString(text)
	}
}

// punctuation is how a format writes a value on one line.
type punctuation struct {
	comma, colon string
	quote        func(string) string
}

func (e *encoder) json(v cty.Value) {
	e.inline(v, punctuation{",", ":", func(s string) string {
		quoted, _ := json.Marshal(s) // every string can be encoded
		return string(quoted)
	}})
}

func (e *encoder) hcl(v cty.Value) {
	e.inline(v, punctuation{", ", " = ", func(s string) string { return string(hclwrite.TokensForValue(cty.StringVal(s)).Bytes()) }})
}

func (e *encoder) inline(v cty.Value, p punctuation) {
	switch t := v.Type(); {
	case v.IsNull():
		e.write("null")
	case t == cty.String:
		e.write(p.quote(v.AsString()))
	case t == cty.Bool:
		e.write(strconv.FormatBool(v.True()))
	case t == cty.Number:
		e.number(v.AsBigFloat())
	case isMap(v):
		e.write("{")
		e.elements(v, p)
		e.write("}")
	case v.CanIterateElements():
		e.write("[")
		e.elements(v, p)
		e.write("]")
	default:
		e.err = errors.New("cannot contain secret(), because files never see the value of a secret")
	}
}

func (e *encoder) elements(v cty.Value, p punctuation) {
	separator := ""
	for it := v.ElementIterator(); e.err == nil && it.Next(); separator = p.comma {
		key, element := it.Element()
		e.write(separator)
		if isMap(v) {
			e.write(p.quote(key.AsString()) + p.colon)
		}
		e.inline(element, p)
	}
}

// number writes integers of up to 128 bits exactly, and other numbers as a float64.
func (e *encoder) number(n *big.Float) {
	if n.IsInt() && n.MantExp(nil) <= 128 {
		e.write(n.Text('f', 0))
		return
	}
	f, _ := n.Float64()
	if math.IsInf(f, 0) {
		e.err = errors.New("has a number that is out of range")
		return
	}
	text := strconv.FormatFloat(f, 'g', -1, 64)
	if !strings.Contains(text, ".") { // YAML 1.1 reads 1e-09 as a string
		text = strings.Replace(text, "e", ".0e", 1)
	}
	e.write(text)
}

func (e *encoder) yaml(v cty.Value) { e.yamlBlock(v, "") }

// yamlBlock writes a value whose first line is already indented. It quotes every string, because cloud-init reads YAML 1.1,
// in which no, 0644 and 22:22 are not strings. Go's escapes are a subset of YAML's.
func (e *encoder) yamlBlock(v cty.Value, indent string) {
	if !hasElements(v) {
		e.inline(v, punctuation{quote: strconv.Quote})
		e.write("\n")
		return
	}
	inner := indent + "  "
	margin := ""
	for it := v.ElementIterator(); e.err == nil && it.Next(); margin = indent {
		key, element := it.Element()
		e.write(margin)
		switch {
		case len(indent) > 2*DepthMax:
			e.err = fmt.Errorf("is nested more than %d deep (DepthMax)", DepthMax)
		case !isMap(v):
			e.write("- ")
		case len(strconv.Quote(key.AsString())) > yamlKeyMax:
			e.err = fmt.Errorf("has a key of more than %d bytes", yamlKeyMax)
		case hasElements(element):
			e.write(strconv.Quote(key.AsString()) + ":\n" + inner)
		default:
			e.write(strconv.Quote(key.AsString()) + ": ")
		}
		e.yamlBlock(element, inner)
	}
}

func isMap(v cty.Value) bool { return v.Type().IsMapType() || v.Type().IsObjectType() }

func hasElements(v cty.Value) bool { return !v.IsNull() && v.CanIterateElements() && v.LengthInt() > 0 }
