package spec

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/redact"
)

// Attribute is an attribute or a nested block of a kind. Its paths have no list indexes.
type Attribute struct {
	Path  string // as in HCL, e.g. disk.size
	Field string // as in JSON, e.g. disks.size_bytes
	Size  bool   // it is a number of bytes
}

// Attributes lists the attributes and nested blocks of a kind; nil if no file can declare the kind.
func Attributes(kind string) []Attribute {
	if kindBlocks()[kind] == nil {
		return nil
	}
	return attributesOf(kindBlocks()[kind], "", "")
}

func attributesOf(b *block, path, field string) (all []Attribute) {
	for _, a := range b.attrs {
		all = append(all, Attribute{Path: path + a.name, Field: field + a.json(), Size: a.shape == size})
	}
	for _, inner := range b.blocks {
		all = append(all, Attribute{Path: path + inner.name, Field: field + inner.field})
		all = append(all, attributesOf(&inner, path+inner.name+".", field+inner.field+".")...)
	}
	return all
}

// AttributeName turns the JSON path of a field into its name in files: disks[0].size_bytes becomes disk[0].size.
// The part of a path that files do not have stays unchanged.
func AttributeName(kind, field string) string {
	name, _ := attributeOf(kind, field)
	return name
}

func attributeOf(kind, field string) (string, shape) {
	if owner, key, ok := strings.Cut(field, secretsSuffix+"."); ok {
		name, s := inHCL(kind, owner)
		if _, whole := inHCL(kind, field); s == labels && whole != labels {
			return name + "." + key, reference
		}
	}
	name, s := inHCL(kind, field)
	return strings.TrimSuffix(name, "."), s
}

// RenderField writes a changed field of any kind with the names and units of files, e.g. `~ every = "6h" -> "24h"`.
// The fields of an object that is created have no sign. Password hashes and user data are not shown.
func RenderField(kind, action string, f api.FieldChange) string {
	name, s := attributeOf(kind, f.Field)
	if s == text {
		name, s = shapeByName(name, f)
	}
	if f.Item != "" {
		name += " (" + f.Item + ")"
	}
	name = clean(name)
	switch {
	case action == Create:
		return fmt.Sprintf("%s = %s", name, show(s, f.After))
	case len(f.Before) == 0:
		return fmt.Sprintf("+ %s = %s", name, show(s, f.After))
	case len(f.After) == 0:
		return fmt.Sprintf("- %s = %s", name, show(s, f.Before))
	}
	return fmt.Sprintf("~ %s = %s -> %s", name, show(s, f.Before), show(s, f.After))
}

// shapeByName is for credentials, and for the fields that no file has, such as those of a task or of a VM in the trash.
func shapeByName(name string, f api.FieldChange) (string, shape) {
	if redact.Credential.Hides(f.Field) {
		return name, secret
	}
	var n int64
	if json.Unmarshal(f.Before, &n) != nil && json.Unmarshal(f.After, &n) != nil {
		return name, text
	}
	if short, ok := strings.CutSuffix(name, "_ns"); ok {
		return short, duration
	}
	if short, ok := strings.CutSuffix(name, "_bytes"); ok {
		return short, size
	}
	return name, text
}

// show writes a value as it would stand in a file.
func show(s shape, value json.RawMessage) string {
	var name string
	var n int64
	switch {
	case s == secret:
		return redact.NotShown
	case s == reference && json.Unmarshal(value, &name) == nil && name != "":
		return secretText(name)
	case s == size && json.Unmarshal(value, &n) == nil && n != 0 && n%api.KiB == 0:
		return strconv.Quote(formatSize(n))
	case s == duration && json.Unmarshal(value, &n) == nil:
		if time.Duration(n) == 24*time.Hour {
			return `"24h"` // the usual spelling of a single day
		}
		return strconv.Quote(api.TimeSpan(time.Duration(n)))
	}
	return clean(string(value))
}
