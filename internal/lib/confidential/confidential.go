// Package confidential hides the values that only those who may change an object may read, such as a VM's user-data.
//
// A field in package api declares that with a tag, which says how much is hidden:
//
//	hide:"all"     the text, the whole list, or each value of a map
//	hide:"path"    all of a URL but its host, because webhooks have their tokens in the path
//	hide:"query"   the user and the query of a URL, where signed downloads have their tokens
//	hide:"output"  the output of a failed command in a reason, which can quote a confidential file
//
// All functions take the JSON of a row and its kind. A row without such values keeps its bytes.
package confidential

import (
	"bytes"
	"crypto/subtle"
	"encoding/json"
	"encoding/json/jsontext"
	"net/url"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// Placeholders of hidden values.
const (
	NotShown = "(not shown)"
	Changed  = "(not shown, changed)" // after a change, if the value was another one before

	placeholderStart = "(not shown"
)

// Has reports whether a row has a value that Hide would replace.
func Has(kind string, row json.RawMessage) bool {
	values, err := find(kind, row)
	return err != nil || slices.ContainsFunc(values, func(v value) bool { return !bytes.Equal(v.hidden(NotShown), v.raw) })
}

// Hide replaces the confidential values with NotShown.
func Hide(kind string, row json.RawMessage) json.RawMessage {
	return replace(kind, row, func(v value) []byte { return v.hidden(NotShown) })
}

// HideChange is Hide for both sides of a change. It marks the values that differ.
func HideChange(c api.Change) api.Change {
	former := byPointer(c.Kind, c.Before)
	c.After = replace(c.Kind, c.After, func(v value) []byte {
		if was, ok := former[v.at]; ok && !bytes.Equal(was, v.raw) {
			return v.hidden(Changed)
		}
		return v.hidden(NotShown)
	})
	c.Before = Hide(c.Kind, c.Before)
	return c
}

// HideRecord applies HideChange to an audit record, whose rows may be shared. It reports whether it has hidden anything.
func HideRecord(r *api.Record) (hidden bool) {
	for i, c := range r.Changes {
		shown := HideChange(c)
		if bytes.Equal(shown.Before, c.Before) && bytes.Equal(shown.After, c.After) {
			continue
		}
		if !hidden {
			r.Changes = slices.Clone(r.Changes)
		}
		r.Changes[i] = shown
		hidden = true
	}
	return hidden
}

// HideUnknown is Hide, except for the values that another row has in the same place.
func HideUnknown(kind string, row, known json.RawMessage) json.RawMessage {
	given := byPointer(kind, known)
	return replace(kind, row, func(v value) []byte {
		if subtle.ConstantTimeCompare(given[v.at], v.raw) == 1 {
			return v.raw
		}
		return v.hidden(NotShown)
	})
}

// Fill replaces placeholders with the values that another row has in the same place.
func Fill(kind string, row, from json.RawMessage) json.RawMessage {
	given := byPointer(kind, from)
	return replace(kind, row, func(v value) []byte {
		if original, ok := given[v.at]; ok && v.isPlaceholder() {
			return original
		}
		return v.raw
	})
}

// Placeholder returns the first field that has a placeholder instead of its value, e.g. cloud_init.files[0].content; empty: none.
func Placeholder(kind string, row json.RawMessage) (field string) {
	if !bytes.Contains(row, []byte(placeholderStart)) {
		return ""
	}
	values, _ := find(kind, row) // whoever decodes the row reports invalid JSON
	at := slices.IndexFunc(values, value.isPlaceholder)
	if at < 0 {
		return ""
	}
	for token := range values[at].at.Tokens() {
		if strings.Trim(token, "0123456789") == "" {
			field += "[" + token + "]"
		} else {
			field += "." + token
		}
	}
	return strings.TrimPrefix(field, ".")
}

func replace(kind string, row json.RawMessage, with func(value) []byte) json.RawMessage {
	values, err := find(kind, row)
	if err != nil {
		return json.RawMessage("{}") // rather nothing than a credential
	}
	if len(values) == 0 {
		return row
	}
	out := make([]byte, 0, len(row))
	copied := 0
	for _, v := range values {
		out = append(append(out, row[copied:v.offset]...), with(v)...)
		copied = v.offset + len(v.raw)
	}
	return append(out, row[copied:]...)
}

func byPointer(kind string, row json.RawMessage) map[jsontext.Pointer][]byte {
	values, _ := find(kind, row) // an invalid row has no values to compare
	raw := make(map[jsontext.Pointer][]byte, len(values))
	for _, v := range values {
		raw[v.at] = v.raw
	}
	return raw
}

func (v value) isPlaceholder() bool {
	return bytes.Contains(v.raw, []byte(placeholderStart)) &&
		(bytes.Equal(v.raw, v.hidden(NotShown)) || bytes.Equal(v.raw, v.hidden(Changed)))
}

// hidden is the JSON that stands for the value. It has the value's type, so that clients can decode it.
func (v value) hidden(placeholder string) []byte {
	if v.extent == extentAll {
		depth := len(v.raw) - len(bytes.TrimLeft(v.raw, "["))
		return []byte(strings.Repeat("[", depth) + `"` + placeholder + `"` + strings.Repeat("]", depth))
	}
	var text string
	_ = json.Unmarshal(v.raw, &text) // only texts are hidden in part
	shown := hidePart(text, v.extent, placeholder)
	if shown == text {
		return v.raw
	}
	raw, _ := json.Marshal(shown) // a text always encodes
	return raw
}

var commandOutput = lazy.Regexp(
	`(?s)((?:exit status|exited with status|exit code) -?\d+|signal: [a-z ()]+|timed out after \S+|context canceled): .*`)

// WithoutOutput ends a message before the output of a failed command.
func WithoutOutput(text string) string { return commandOutput().ReplaceAllString(text, "$1") }

func hidePart(text, extent, placeholder string) string {
	if extent == extentOutput {
		return commandOutput().ReplaceAllString(text, "$1: "+placeholder)
	}
	u, err := url.Parse(text)
	if err != nil {
		return placeholder
	}
	origin := u.Scheme + "://" + u.Host
	hasToken := u.User != nil || u.RawQuery != "" || u.Fragment != ""
	switch {
	case extent == extentPath && (hasToken || len(u.Path) > 1):
		return origin + "/" + placeholder
	case hasToken:
		return origin + u.EscapedPath() + "?" + placeholder
	}
	return text
}
