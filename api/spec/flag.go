package spec

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"
)

// decodeValues reads a map whose values keep their JSON types.
func decodeValues(v cty.Value) (any, error) {
	if t := v.Type(); !t.IsObjectType() && !t.IsMapType() {
		return nil, errors.New("must be a map, e.g. { small = 10, large = 50 }")
	}
	if v.LengthInt() == 0 {
		return nil, nil
	}
	return decodeValue(v)
}

func decodeValue(v cty.Value) (any, error) {
	t := v.Type()
	switch {
	case v.IsNull():
		return nil, nil
	case t == cty.Bool:
		return v.True(), nil
	case t == cty.String:
		return v.AsString(), nil
	case t == cty.Number:
		return decodeFloat(v)
	case t.Equals(secretType) || !v.CanIterateElements():
		return nil, errors.New("cannot hold a secret")
	}
	keyed, object, list := t.IsObjectType() || t.IsMapType(), tree{}, []any{}
	for it := v.ElementIterator(); it.Next(); {
		key, element := it.Element()
		value, err := decodeValue(element)
		if err != nil {
			return nil, err
		}
		if keyed {
			object[key.AsString()] = value
		} else {
			list = append(list, value)
		}
	}
	if keyed {
		return object, nil
	}
	return list, nil
}

// valueTokens writes what decodeValue reads.
func valueTokens(v any) hclwrite.Tokens {
	switch v := v.(type) {
	case verbatim:
		return valueTokens(v.value)
	case []any:
		var elements []hclwrite.Tokens
		for _, e := range v {
			elements = append(elements, valueTokens(e))
		}
		return hclwrite.TokensForTuple(elements)
	case tree:
		var attrs []hclwrite.ObjectAttrTokens
		for _, key := range slices.Sorted(maps.Keys(v)) {
			name := hclwrite.TokensForValue(cty.StringVal(key))
			if hclsyntax.ValidIdentifier(key) && key != "for" {
				name = hclwrite.TokensForIdentifier(key)
			}
			attrs = append(attrs, hclwrite.ObjectAttrTokens{Name: name, Value: valueTokens(v[key])})
		}
		return hclwrite.TokensForObject(attrs)
	}
	return text.tokens(v)
}

// verbatim is a value that a diff compares as a whole, even if it is zero or empty.
type verbatim struct{ value any }

// MarshalJSON implements json.Marshaler.
func (v verbatim) MarshalJSON() ([]byte, error) { return json.Marshal(v.value) }

// keepFlagZeros marks the fields of a flag in which zero differs from omitted: 0 percent is nobody, and no percentage is everybody.
func keepFlagZeros(flag tree) {
	variants, _ := flag["variants"].(tree)
	for name, value := range variants {
		variants[name] = verbatim{value}
	}
}
