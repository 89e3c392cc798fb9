// Package fielddiff lists the fields in which two JSON values differ. The panel has the same rules in parts/diff.ts.
//
// The items of a list are compared by identity. In a path, an item that stays or is new has its new index, and a removed one its old
// index. If items change their order, each one that moves has the field "position", which counts from 1.
package fielddiff

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// Rules adjusts a comparison.
type Rules struct {
	OmitZero    bool             // "", 0 and false count as absent
	SplitValues bool             // a list without objects has one field for each value, instead of being one field
	Former      map[string][]int // by the path of a list: the old index of each item, or -1, if the caller knows them
}

// Decode reads a value for Compare. Numbers keep their digits, and empty input is an absent value.
func Decode(raw json.RawMessage) (value any, err error) {
	if len(bytes.TrimSpace(raw)) == 0 {
		return nil, nil
	}
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	err = decoder.Decode(&value)
	return value, err
}

// Compare returns the changed fields, ordered by name and index.
func (r Rules) Compare(before, after any) []api.FieldChange { return r.compare("", before, after) }

func (r Rules) compare(path string, before, after any) (changes []api.FieldChange) {
	was := r.split(before)
	is := r.split(after)
	if !bytes.Equal(was.leaf, is.leaf) {
		changes = append(changes, api.FieldChange{Field: path, Before: was.leaf, After: is.leaf})
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(was.fields)), maps.Keys(is.fields))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		changes = append(changes, r.compare(strings.TrimPrefix(path+"."+name, "."), was.fields[name], is.fields[name])...)
	}
	if len(was.items)+len(is.items) == 0 {
		return changes
	}
	return append(changes, r.compareLists(path, was.items, is.items)...)
}

// parts is a value by its type. At most one field is set.
type parts struct {
	leaf   json.RawMessage
	fields map[string]any
	items  []any
}

func (r Rules) split(value any) parts {
	switch value := value.(type) {
	case nil:
		return parts{}
	case map[string]any:
		return parts{fields: value}
	case []any:
		if len(value) == 0 || r.SplitValues || isObject(value[0]) {
			return parts{items: value}
		}
	}
	if r.OmitZero && (value == "" || value == false || value == json.Number("0")) {
		return parts{}
	}
	return parts{leaf: encode(value)}
}

func (r Rules) compareLists(path string, was, is []any) (changes []api.FieldChange) {
	former, known := r.Former[path]
	if !known {
		former = match(was, is)
	}
	moved := reordered(former)
	for i := range max(len(was), len(is)) {
		at := fmt.Sprintf("%s[%d]", path, i)
		if i < len(was) && !slices.Contains(former, i) {
			changes = append(changes, r.wholeItem(at, was[i], nil)...)
		}
		switch {
		case i >= len(is):
		case former[i] < 0:
			changes = append(changes, r.wholeItem(at, nil, is[i])...)
		case former[i] == i:
			changes = append(changes, r.compare(at, was[i], is[i])...)
		default:
			fields := r.compare(at, was[former[i]], is[i])
			if moved {
				fields = slices.Concat(r.compare(at+".position", former[i]+1, i+1), fields)
			}
			for _, f := range fields {
				f.Item = cmp.Or(f.Item, textOf(is[i], nameField))
				changes = append(changes, f)
			}
		}
	}
	return changes
}

// wholeItem lists an item that is added or removed. That is a change even if the item has no fields.
func (r Rules) wholeItem(path string, before, after any) []api.FieldChange {
	if changes := r.compare(path, before, after); len(changes) > 0 {
		return changes
	}
	if before == nil {
		return []api.FieldChange{{Field: path, After: encode(after)}}
	}
	return []api.FieldChange{{Field: path, Before: encode(before)}}
}

func encode(value any) json.RawMessage {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		panic("encode a value that was decoded from JSON: " + err.Error())
	}
	return bytes.TrimSpace(text.Bytes())
}
