package api

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strconv"
)

// The reasons of an evaluation, as OFREP 0.3.0 names them.
const (
	FlagStatic         = "STATIC" // no rule matched
	FlagTargetingMatch = "TARGETING_MATCH"
	FlagSplit          = "SPLIT" // a rule with a percentage matched
	FlagDisabled       = "DISABLED"
)

// The attributes of a context that the users and tenants of a rule are compared with.
const (
	FlagTargetingKey = "targetingKey"
	FlagTenantKey    = "tenant"
)

// FlagContext describes whom a flag is evaluated for.
type FlagContext map[string]any

// text is an attribute as rules compare it; empty if it is absent, a list or an object.
func (c FlagContext) text(name string) string {
	switch v := c[name].(type) {
	case string:
		return v
	case bool:
		return strconv.FormatBool(v)
	case json.Number:
		return v.String()
	}
	return ""
}

// FlagRequest is the body of an OFREP evaluation.
type FlagRequest struct {
	Context FlagContext `json:"context"`
}

// FlagResult is the outcome of an evaluation in OFREP: a reason or an error code.
type FlagResult struct {
	Key          string         `json:"key,omitzero"`
	Value        any            `json:"value,omitzero"` // absent: the application uses its own default
	Variant      string         `json:"variant,omitzero"`
	Reason       string         `json:"reason,omitzero"`
	Metadata     map[string]int `json:"metadata,omitzero"` // "rule" is the rule that matched, counted from 1
	ErrorCode    string         `json:"errorCode,omitzero"`
	ErrorDetails string         `json:"errorDetails,omitzero"`
}

// FlagResults is the outcome of a bulk evaluation.
type FlagResults struct {
	Flags []FlagResult `json:"flags"`
}

// Evaluate picks the variant for a context. It fails if a percentage decides and the context has no targeting key.
func (f *Flag) Evaluate(c FlagContext) (FlagResult, error) {
	serve := func(variant, reason string) FlagResult {
		return FlagResult{Key: f.Name, Value: f.Values()[variant], Variant: variant, Reason: reason}
	}
	if !f.Enabled {
		if len(f.Variants) == 0 {
			return serve(FlagOff, FlagDisabled), nil
		}
		return FlagResult{Key: f.Name, Reason: FlagDisabled}, nil
	}
	user := c.text(FlagTargetingKey)
	for i := range f.Rules {
		r, reason := &f.Rules[i], FlagTargetingMatch
		if !r.targets(c) {
			continue
		}
		if r.Percent != nil {
			if user == "" && *r.Percent > 0 && *r.Percent < 100 {
				return FlagResult{}, Invalid(FlagTargetingKey, "is missing, and rule %d selects a percentage of users", i+1).
					On(KindFlag, Key(f.Tenant, f.Name)).Do("name the user in the context")
			}
			if reason = FlagSplit; f.bucket(user) >= *r.Percent/100 {
				continue
			}
		}
		out := serve(cmp.Or(r.Variant, FlagOn), reason)
		out.Metadata = map[string]int{"rule": i + 1}
		return out, nil
	}
	return serve(f.DefaultVariant(), FlagStatic), nil
}

// targets checks every condition except the percentage.
func (r *FlagRule) targets(c FlagContext) bool {
	for name, want := range r.Attributes {
		if c.text(name) != want {
			return false
		}
	}
	return (len(r.Tenants) == 0 || slices.Contains(r.Tenants, c.text(FlagTenantKey))) &&
		(len(r.Users) == 0 || slices.Contains(r.Users, c.text(FlagTargetingKey)))
}

// bucket places a user in [0, 1). Nodes of different releases must agree on it, so the formula never changes.
func (f *Flag) bucket(user string) float64 {
	sum := sha256.Sum256([]byte(f.ID + "/" + user))
	return float64(binary.BigEndian.Uint32(sum[:])) / (1 << 32)
}
