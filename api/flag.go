package api

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// KindFlag is the kind of Flag.
const KindFlag = "flag"

// Limits of feature flags.
const (
	FlagsMax            = 500      // of one tenant
	FlagBytesMax        = 64 << 10 // variants and rules of one flag, as JSON
	FlagVariantsMax     = 32
	FlagVariantBytesMax = 4 << 10   // one variant, as JSON
	FlagVariantDepthMax = 8         // nesting of an object
	FlagNumberMax       = 1<<53 - 1 // clients read numbers as float64
	FlagAliasesMax      = 4
	FlagRulesMax        = 32
	FlagRuleEntriesMax  = 1000 // tenants, users or attributes of one rule
	FlagTextBytesMax    = 255  // one of those entries
)

// The variants of a flag that declares none.
const (
	FlagOn  = "on"
	FlagOff = "off"
)

var flagKind = describe[Flag](Kind{Name: KindFlag, Plural: "flags", UserEdits: true, TenantScope: true, Access: AccessWorkload, Since: 2}).
	filtersBy("rules.tenants", "rules.users", "rules.attributes").
	selects("rules.attributes")

// Flag is a feature flag that applications evaluate over OFREP. It has no effect on the cluster itself.
type Flag struct {
	Meta
	Enabled bool `json:"enabled"` // a disabled flag ignores its rules and its default
	// Values by name: all booleans, all strings, all numbers or all objects. If omitted, on is true and off is false.
	Variants map[string]any `json:"variants,omitzero" private:"secret"`
	// Variant that is served when no rule matches. Without variants it may be omitted: on if there are no rules, otherwise off.
	Default     string     `json:"default,omitzero"`
	Rules       []FlagRule `json:"rules,omitzero" hcl:"rule"` // the first rule that matches decides
	Description string     `json:"description,omitzero"`
	// Spellings of the name that bulk evaluation also lists, e.g. newCheckout. Evaluating a single flag accepts every spelling.
	Aliases []string `json:"aliases,omitzero" since:"3"`
}

// FlagRule serves a variant to the contexts that meet all of its conditions.
type FlagRule struct {
	// the context's attribute "tenant" is one of these
	Tenants []string `json:"tenants,omitzero" refers:"tenant"`
	Users   []string `json:"users,omitzero" private:"personal" refers:"user,free"` // the context's targetingKey is one of these
	// the context has all of these, compared as text
	Attributes map[string]string `json:"attributes,omitzero"`
	Percent    *float64          `json:"percent,omitzero"` // share of targeting keys, 0 to 100
	Variant    string            `json:"variant,omitzero"` // may be omitted in a flag without variants: on
}

// Values are the declared variants, or on and off.
func (f *Flag) Values() map[string]any {
	if len(f.Variants) == 0 {
		return map[string]any{FlagOn: true, FlagOff: false}
	}
	return f.Variants
}

// DefaultVariant is the variant that an enabled flag serves when no rule matches.
func (f *Flag) DefaultVariant() string {
	if len(f.Rules) == 0 {
		return cmp.Or(f.Default, FlagOn)
	}
	return cmp.Or(f.Default, FlagOff)
}

// Validate implements Object.
func (f *Flag) Validate() error {
	var p problems
	f.check(&p, true)
	checkDescription(&p, f.Description)
	f.checkAliases(&p)
	if len(f.Variants) > FlagVariantsMax {
		_ = p.add("variants", "has %d entries", len(f.Variants)).Allow("at most %d", FlagVariantsMax)
		return p.err()
	}
	if len(f.Rules) > FlagRulesMax {
		_ = p.add("rules", "has %d entries", len(f.Rules)).Allow("at most %d", FlagRulesMax)
		return p.err()
	}
	f.checkVariants(&p)
	f.checkVariantName(&p, "default", f.Default)
	for i := range f.Rules {
		field := fmt.Sprintf("rules[%d]", i)
		f.Rules[i].check(&p, field)
		f.checkVariantName(&p, field+".variant", f.Rules[i].Variant)
	}
	if size := jsonSize(f.Variants) + jsonSize(f.Rules); size > FlagBytesMax {
		_ = p.add("rules", "and variants take %d bytes as JSON", size).Allow("at most %d", FlagBytesMax).
			Do("match an attribute instead of listing users")
	}
	return p.err()
}

func (f *Flag) checkVariantName(p *problems, field, name string) {
	values := f.Values()
	if _, ok := values[name]; ok || name == "" && len(f.Variants) == 0 {
		return
	}
	names := CleanText(strings.Join(slices.Sorted(maps.Keys(values)), ", "), TextLengthMax)
	if name == "" {
		_ = p.add(field, "is missing").Allow("%s", names)
		return
	}
	_ = p.add(field, "%.80q is not a variant of this flag", name).Allow("%s", names)
}

func (f *Flag) checkVariants(p *problems) {
	var first string
	for _, name := range slices.Sorted(maps.Keys(f.Variants)) {
		if name == "" || len(name) > NameLengthMax || strings.Trim(name, letters+digits+"-_") != "" {
			_ = p.add("variants", "%.80q is not a variant name", name).Allow("1 to %d letters, digits, '-' and '_'", NameLengthMax)
			continue
		}
		field, value := "variants."+name, f.Variants[name]
		typ := flagType(value)
		switch first = cmp.Or(first, typ); {
		case typ == "":
			_ = p.add(field, "has an unsupported type").Allow("a boolean, a string, a number or an object")
		case typ != first:
			_ = p.add(field, "is %s, but another variant is %s", typ, first).Allow("variants of one type")
		case jsonSize(value) > FlagVariantBytesMax:
			_ = p.add(field, "takes %d bytes as JSON", jsonSize(value)).Allow("at most %d", FlagVariantBytesMax)
		default:
			p.addErr(checkFlagValue(field, value, 0))
		}
	}
}

// flagType names the type of a decoded JSON value; empty if OpenFeature has no such flags.
func flagType(value any) string {
	switch value.(type) {
	case bool:
		return "a boolean"
	case string:
		return "a string"
	case float64:
		return "a number"
	case map[string]any:
		return "an object"
	}
	return ""
}

func checkFlagValue(field string, value any, depth int) *Error {
	if depth > FlagVariantDepthMax {
		return Invalid(field, "is nested too deeply").Allow("at most %d levels", FlagVariantDepthMax)
	}
	var inner []any
	switch v := value.(type) {
	case float64:
		if !(math.Abs(v) <= FlagNumberMax) {
			return Invalid(field, "has a number that clients would round").Allow("-%[1]d to %[1]d", int64(FlagNumberMax)).Do("use a string")
		}
	case []any:
		inner = v
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			inner = append(inner, v[key])
		}
	}
	for _, v := range inner {
		if err := checkFlagValue(field, v, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// jsonSize is 0 for a value that cannot be encoded, such as NaN. Other checks refuse those.
func jsonSize(v any) int {
	raw, _ := json.Marshal(v)
	return len(raw)
}

func (r *FlagRule) check(p *problems, field string) {
	// An emptied list of users must not turn into a rule for everyone.
	if len(r.Tenants)+len(r.Users)+len(r.Attributes) == 0 && r.Percent == nil {
		_ = p.add(field, "has no condition").Allow("tenants, users, attributes or percent").Do("to serve a variant to everyone, set default")
	}
	if r.Percent != nil && !(*r.Percent >= 0 && *r.Percent <= 100) {
		_ = p.add(field+".percent", "is %g", *r.Percent).Allow("0 to 100")
	}
	checkFlagEntries(p, field+".tenants", r.Tenants)
	checkFlagEntries(p, field+".users", r.Users)
	checkFlagEntries(p, field+".attributes", slices.Sorted(maps.Keys(r.Attributes)))
	checkFlagEntries(p, field+".attributes", slices.Sorted(maps.Values(r.Attributes)))
}

func checkFlagEntries(p *problems, field string, entries []string) {
	if len(entries) > FlagRuleEntriesMax {
		_ = p.add(field, "has %d entries", len(entries)).Allow("at most %d", FlagRuleEntriesMax)
		return
	}
	for _, entry := range entries {
		if entry == "" {
			_ = p.add(field, "has an empty entry").Allow("1 to %d bytes", FlagTextBytesMax)
		}
		checkText(p, field, entry, FlagTextBytesMax)
	}
}

// String describes the rule for people, e.g. "on if tenant is acme and in the first 10%".
func (r *FlagRule) String() string {
	const listedMax = 5
	var parts []string
	oneOf := func(name string, values []string) {
		if more := len(values) - listedMax; more > 0 {
			values = append(slices.Clone(values[:listedMax]), fmt.Sprintf("%d more", more))
		}
		if len(values) > 0 {
			parts = append(parts, name+" is "+strings.Join(values, " or "))
		}
	}
	oneOf("tenant", r.Tenants)
	oneOf("user", r.Users)
	for _, name := range slices.Sorted(maps.Keys(r.Attributes)) {
		oneOf(name, []string{r.Attributes[name]})
	}
	if r.Percent != nil {
		parts = append(parts, fmt.Sprintf("in the first %g%%", *r.Percent))
	}
	return cmp.Or(r.Variant, FlagOn) + " if " + strings.Join(parts, " and ")
}
