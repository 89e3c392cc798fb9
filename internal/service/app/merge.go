package app

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// merge applies the changes from former to wanted to the current object, and so keeps what a user has edited. Where both have
// changed a field, wanted counts, and the plan warns. former and current may be nil.
func merge[T any](p *planner, subject string, former, wanted, current *T) (*T, error) {
	if current == nil {
		return wanted, nil
	}
	conflict := func(path string) { p.warn("%s: the app overwrites your change of %s", subject, path) }
	var merged T
	err := json.Unmarshal(mergeJSON("", encode(former), encode(wanted), encode(current), conflict), &merged)
	return &merged, err
}

// mergeJSON merges objects by their keys. Any other value is taken as a whole. nil stands for an omitted value.
func mergeJSON(path string, former, wanted, current json.RawMessage, conflict func(path string)) json.RawMessage {
	if bytes.Equal(former, wanted) || bytes.Equal(wanted, current) {
		return current
	}
	if bytes.Equal(former, current) {
		return wanted
	}
	var sides [3]map[string]json.RawMessage
	keys := map[string]json.RawMessage{}
	for i, raw := range []json.RawMessage{former, wanted, current} {
		if raw != nil && json.Unmarshal(raw, &sides[i]) != nil {
			conflict(path)
			return wanted
		}
		maps.Copy(keys, sides[i])
	}
	merged := map[string]json.RawMessage{}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if value := mergeJSON(strings.TrimPrefix(path+"."+key, "."), sides[0][key], sides[1][key], sides[2][key], conflict); value != nil {
			merged[key] = value
		}
	}
	return encode(merged)
}

func encode(value any) json.RawMessage {
	raw, _ := json.Marshal(value) // the objects of package api can always be encoded
	return raw
}

func same(a, b any) bool { return bytes.Equal(encode(a), encode(b)) }
