package spec

import (
	"errors"
	"fmt"
	"maps"
	"math/big"
	"net/netip"
	"slices"
	"strings"

	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"
	"github.com/zclconf/go-cty/cty/function/stdlib"

	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// functions are all that an expression may call. Each depends on its arguments
// only.
var functions = map[string]function.Function{
	"ceil":       stdlib.CeilFunc,
	"cidrhost":   cidrHost,
	"cidrsubnet": cidrSubnet,
	"coalesce":   coalesce,
	"concat":     stdlib.ConcatFunc,
	"contains":   stdlib.ContainsFunc,
	"flatten":    flattenLists,
	"floor":      stdlib.FloorFunc,
	"format":     safeFormat,
	"join":       stdlib.JoinFunc,
	"jsonencode": encodeFunc((*encoder).json, jsonGrowthMax),
	"keys":       stdlib.KeysFunc,
	"length":     lengthFunc,
	"lookup":     stdlib.LookupFunc,
	"lower":      stdlib.LowerFunc,
	"max":        stdlib.MaxFunc,
	"merge":      stdlib.MergeFunc,
	"min":        stdlib.MinFunc,
	"range":      stdlib.RangeFunc,
	"replace":    safeReplace,
	"secret":     secretFunc,
	"split":      stdlib.SplitFunc,
	"tonumber":   stdlib.MakeToFunc(cty.Number),
	"tostring":   stdlib.MakeToFunc(cty.String),
	"trim":       stdlib.TrimSpaceFunc,
	"upper":      stdlib.UpperFunc,
	"values":     stdlib.ValuesFunc,
	"yamlencode": encodeFunc((*encoder).yaml, yamlGrowthMax),
}

// Functions lists the names of the functions that expressions may call.
func Functions() []string { return slices.Sorted(maps.Keys(functions)) }

// wideVerb finds widths and precisions of three digits or more, or given as
// an argument: they would fill memory with blanks.
var wideVerb = lazy.Regexp(`%[-+ #0]*(\d{3}|\*|\d*\.(\d{3}|\*))|%\[`)

var safeFormat = function.New(&function.Spec{
	Description: "format(text, values...) formats values like printf",
	Params:      []function.Parameter{{Name: "format", Type: cty.String}},
	VarParam:    &function.Parameter{Name: "args", Type: cty.DynamicPseudoType, AllowNull: true},
	Type:        function.StaticReturnType(cty.String),
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		if bad := wideVerb().FindString(args[0].AsString()); bad != "" {
			return cty.NilVal, function.NewArgErrorf(0, "%q: a width or precision may have at most two digits", bad)
		}
		if formatsHugeNumber(args[0].AsString(), args[1:]) {
			return cty.NilVal, errors.New(hugeNumber)
		}
		return stdlib.FormatFunc.Call(args)
	},
})

var cidrHost = function.New(&function.Spec{
	Description: "cidrhost(prefix, n) returns address number n of a network",
	Params:      []function.Parameter{{Name: "prefix", Type: cty.String}, {Name: "n", Type: cty.Number}},
	Type:        function.StaticReturnType(cty.String),
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		prefix, err := netip.ParsePrefix(args[0].AsString())
		if err != nil {
			return cty.NilVal, function.NewArgErrorf(0, "%q is not a network in CIDR notation, e.g. 10.0.0.0/24", args[0].AsString())
		}
		n, whole := args[1].AsBigFloat().Int64()
		if whole != 0 || n < 0 {
			return cty.NilVal, function.NewArgErrorf(1, "must be a whole number of at least 0")
		}
		address, err := hostAddress(prefix, uint64(n))
		if err != nil {
			return cty.NilVal, function.NewArgError(1, err)
		}
		return cty.StringVal(address.String()), nil
	},
})

// hostAddress adds n to the first address of a network.
func hostAddress(prefix netip.Prefix, n uint64) (netip.Addr, error) {
	prefix = prefix.Masked()
	bytes := prefix.Addr().AsSlice()
	for i, left := len(bytes)-1, n; i >= 0 && left > 0; i-- {
		left += uint64(bytes[i])
		bytes[i] = byte(left)
		left >>= 8
		if i == 0 && left > 0 {
			return netip.Addr{}, fmt.Errorf("%s has no address %d", prefix, n)
		}
	}
	out, _ := netip.AddrFromSlice(bytes)
	if !prefix.Contains(out) {
		return netip.Addr{}, fmt.Errorf("%s has no address %d", prefix, n)
	}
	return out, nil
}

var cidrSubnet = function.New(&function.Spec{
	Description: "cidrsubnet(prefix, bits, n) returns subnet number n of a network, with a prefix that is longer by bits",
	Params:      []function.Parameter{{Name: "prefix", Type: cty.String}, {Name: "bits", Type: cty.Number}, {Name: "n", Type: cty.Number}},
	Type:        function.StaticReturnType(cty.String),
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		prefix, err := netip.ParsePrefix(args[0].AsString())
		if err != nil {
			return cty.NilVal, function.NewArgErrorf(0, "%.80q is not a network in CIDR notation, e.g. 10.0.0.0/16", args[0].AsString())
		}
		free := int64(prefix.Addr().BitLen() - prefix.Bits())
		bits, _ := args[1].AsBigFloat().Int64()
		if !args[1].AsBigFloat().IsInt() || bits < 0 || bits > free {
			return cty.NilVal, function.NewArgErrorf(1, "must be a whole number from 0 to %d for %s", free, prefix)
		}
		n, _ := args[2].AsBigFloat().Int(nil)
		if !args[2].AsBigFloat().IsInt() || n.Sign() < 0 || int64(n.BitLen()) > bits {
			count := new(big.Int).Lsh(big.NewInt(1), uint(bits))
			return cty.NilVal, function.NewArgErrorf(2, "must be a whole number of at least 0 and less than %s", count)
		}
		first := prefix.Masked().Addr().AsSlice()
		n.Lsh(n, uint(free-bits))
		n.Or(n, new(big.Int).SetBytes(first))
		address, _ := netip.AddrFromSlice(n.FillBytes(first))
		return cty.StringVal(netip.PrefixFrom(address, prefix.Bits()+int(bits)).String()), nil
	},
})

var safeReplace = function.New(&function.Spec{
	Description: "replace(text, old, new) replaces every occurrence of old",
	Params:      []function.Parameter{{Name: "text", Type: cty.String}, {Name: "old", Type: cty.String}, {Name: "new", Type: cty.String}},
	Type:        function.StaticReturnType(cty.String),
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		text, old, replacement := args[0].AsString(), args[1].AsString(), args[2].AsString()
		growth := int64(strings.Count(text, old)) * int64(len(replacement)-len(old))
		if int64(len(text))+growth > ValueSizeMax {
			return cty.NilVal, fmt.Errorf("the result has more than %d bytes (ValueSizeMax)", ValueSizeMax)
		}
		return cty.StringVal(strings.ReplaceAll(text, old, replacement)), nil
	},
})

// coalesce also skips empty strings, as Terraform's does and the library's does not.
var coalesce = function.New(&function.Spec{
	Description: "coalesce(values...) returns the first value that is neither null nor an empty string",
	VarParam:    &function.Parameter{Name: "values", Type: cty.DynamicPseudoType, AllowNull: true, AllowDynamicType: true},
	Type:        function.StaticReturnType(cty.DynamicPseudoType),
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		for _, v := range args {
			if !v.IsNull() && !v.RawEquals(cty.StringVal("")) {
				return v, nil
			}
		}
		return cty.NilVal, errors.New("all arguments are null or empty")
	},
})

// flattenLists keeps null elements, for which the library's function returns an unknown value.
var flattenLists = function.New(&function.Spec{
	Description: "flatten(list) replaces the lists in a list with their elements",
	Params:      []function.Parameter{{Name: "list", Type: cty.DynamicPseudoType}},
	Type:        function.StaticReturnType(cty.DynamicPseudoType),
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		if !args[0].IsWhollyKnown() {
			return cty.DynamicVal, nil
		}
		if !isList(args[0]) {
			return cty.NilVal, function.NewArgErrorf(0, "must be a list")
		}
		return cty.TupleVal(appendFlat(nil, args[0])), nil
	},
})

func appendFlat(out []cty.Value, v cty.Value) []cty.Value {
	if !isList(v) {
		return append(out, v)
	}
	for _, element := range v.AsValueSlice() {
		out = appendFlat(out, element)
	}
	return out
}

func isList(v cty.Value) bool { return !v.IsNull() && v.CanIterateElements() && !isMap(v) }

var lengthFunc = function.New(&function.Spec{
	Description: "length(value) counts the elements of a list or map, or the characters of a string",
	Params:      []function.Parameter{{Name: "value", Type: cty.DynamicPseudoType}},
	Type:        function.StaticReturnType(cty.Number),
	Impl: func(args []cty.Value, _ cty.Type) (cty.Value, error) {
		switch v := args[0]; {
		case v.Type() == cty.String:
			return stdlib.Strlen(v)
		case v.CanIterateElements():
			return cty.NumberIntVal(int64(v.LengthInt())), nil
		}
		return cty.NilVal, function.NewArgErrorf(0, "must be a list, a map or a string")
	},
})
