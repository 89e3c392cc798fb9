package redact

import (
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/debvisor/debvisor/api"
)

// Level says how private a field is. Each level is also hidden wherever the lower ones are.
type Level int

// The levels, with the places that omit their values.
const (
	Personal   Level = iota + 1 // free text and names of people: prompts and the facts in notifications
	Command                     // what a host or a guest runs: support bundles and MCP
	Secret                      // secrets, and content into which people put them: every diagnosis
	Credential                  // plans and Terraform's state
)

var levelNames = map[string]Level{"personal": Personal, "command": Command, "secret": Secret, "credential": Credential}

// levels has the private fields by their JSON names. A map within a block is listed as BLOCK.NAME, so that the environment of a
// job differs from the label env.
var levels = sync.OnceValue(func() map[string]Level {
	d := declarations{levels: map[string]Level{}, seen: map[reflect.Type]bool{}}
	for _, kind := range api.Kinds() {
		d.add("", reflect.TypeOf(kind.New()))
	}
	for _, row := range []any{api.JobTarget{}, api.Preferences{}, api.Credential{}, api.Seal{}, api.BackupMetadata{}} { // not kinds
		d.add("", reflect.TypeOf(row))
	}
	return d.levels
})

type declarations struct {
	levels map[string]Level
	seen   map[reflect.Type]bool
}

func (d declarations) add(block string, t reflect.Type) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || d.seen[t] {
		return
	}
	d.seen[t] = true
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		d.add(name, f.Type)
		tag, private := f.Tag.Lookup("private")
		if !private {
			continue
		}
		if f.Type.Kind() == reflect.Map && block != "" {
			name = block + "." + name
		}
		words := strings.Split(tag, ",")
		for _, spelling := range append(words[1:], name) {
			d.levels[spelling] = max(d.levels[spelling], levelNames[words[0]])
		}
	}
}

// Part cuts the path of a field, e.g. cloud_init.files[0].path, after its first part that has at least this level; empty: none has.
func (l Level) Part(path string) string {
	offset := 0
	block := ""
	for part := range strings.SplitSeq(path, ".") {
		name, _, _ := strings.Cut(part, "[")
		if levels()[name] >= l || levels()[block+"."+name] >= l {
			return path[:offset+len(name)]
		}
		block = name
		offset += len(part) + 1
	}
	return ""
}

// Hides reports whether a field, or a block around it, has at least this level.
func (l Level) Hides(path string) bool { return l.Part(path) != "" }

// PersonalKind reports whether the objects of a kind describe people or their credentials.
func PersonalKind(kind string) bool {
	return slices.Contains([]string{api.KindUser, api.KindAPIKey, api.KindSession, api.KindFactor, api.KindToken, api.KindRotation,
		api.KindOnCallOverride}, kind)
}

// StaysInCluster reports whether prompts and notifications omit the values of a field.
func StaysInCluster(kind, path string) bool {
	return PersonalKind(kind) || kind == api.KindHostConfig || Personal.Hides(path)
}
