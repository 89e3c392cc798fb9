package fsm

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// from declares the cluster version that brings the command.
func (c Command[In]) from(version uint32) Command[In] { c.since = version; return c }

func tooNew(what string, since, active uint32) *api.Error {
	return api.Errorf(api.CodeUnavailable, "%s needs cluster version %d, but version %d is active", what, since, active).
		Do("upgrade every node, then run: %s", cmdline.New("upgrade activate"))
}

// checkBody refuses a decoded body that nodes of the active version would not understand.
func checkBody(op string, in any, raw []byte, active uint32) *api.Error {
	if active >= VersionMax {
		return nil
	}
	switch v := in.(type) {
	case *TaskSubmit:
		if err := checkVerb(v, active); err != nil {
			return err
		}
	case api.Versioned:
		if since, what := v.NeedsVersion(); since > active {
			return tooNew(what, since, active)
		}
	}
	return checkFields(op, reflect.TypeOf(in).Elem(), raw, active)
}

// checkVerb refuses a task whose verb or arguments are newer than the active version.
func checkVerb(in *TaskSubmit, active uint32) *api.Error {
	verb, _ := api.LookupTaskVerb(in.Verb)
	if verb.Since > active {
		return tooNew("the task "+in.Verb, verb.Since, active)
	}
	if verb.Args == nil {
		return nil
	}
	return checkFields(in.Verb, reflect.TypeOf(verb.Args), in.Args, active)
}

// checkChanges refuses an entry that has written a table or field of a version that is not active.
// It is the last line of defence: rules must branch on Tx.ClusterVersion, or older nodes diverge.
func checkChanges(tx *Tx) *api.Error {
	active := tx.ClusterVersion()
	if active >= VersionMax {
		return nil
	}
	for _, c := range tx.changes {
		t := tx.b.registry.byKind[c.kind]
		if t.Since() > active {
			return tooNew(c.kind, t.Since(), active)
		}
		if c.after != nil {
			if err := checkFields(c.kind, t.untyped().rowType, c.after.head().json, active); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkFields refuses JSON with a field that is tagged since:"N" for an N above active. It looks at the
// JSON and not at the decoded value, because an older node also stops at a new field whose value is zero.
func checkFields(what string, t reflect.Type, raw []byte, active uint32) *api.Error {
	var value any
	if newest(t) <= active || json.Unmarshal(raw, &value) != nil {
		return nil
	}
	if path, since := newerField(t, value, active); since > 0 {
		return tooNew("the field "+path+" of "+what, since, active).At(path)
	}
	return nil
}

func newerField(t reflect.Type, value any, active uint32) (path string, since uint32) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	list, _ := value.([]any)
	object, _ := value.(map[string]any)
	keys := slices.Sorted(maps.Keys(object))
	switch t.Kind() {
	case reflect.Map:
		for _, key := range keys {
			list = append(list, object[key])
		}
		fallthrough
	case reflect.Slice, reflect.Array:
		for _, element := range list {
			if path, since = newerField(t.Elem(), element, active); since > 0 {
				return path, since
			}
		}
	case reflect.Struct:
		for _, f := range fieldsOf(t) {
			if max(f.since, newest(f.typ)) <= active {
				continue
			}
			for _, key := range keys {
				if !strings.EqualFold(key, f.name) { // as encoding/json matches names
					continue
				}
				if f.since > active {
					return f.name, f.since
				}
				if path, since = newerField(f.typ, object[key], active); since > 0 {
					return f.name + "." + path, since
				}
			}
		}
	}
	return "", 0
}

// field is a struct field as it is stored.
type field struct {
	name  string
	typ   reflect.Type
	since uint32
}

// knownFields caches fieldsOf.
var knownFields sync.Map // reflect.Type to []field

func fieldsOf(t reflect.Type) []field {
	if known, ok := knownFields.Load(t); ok {
		return known.([]field)
	}
	var out []field
	for _, f := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if !f.IsExported() || name == "-" || f.Anonymous && name == "" {
			continue
		}
		since, err := strconv.ParseUint(cmp.Or(f.Tag.Get("since"), "1"), 10, 32)
		if err != nil {
			panic("since tag of " + t.String() + "." + f.Name + ": " + err.Error())
		}
		out = append(out, field{cmp.Or(name, f.Name), f.Type, uint32(since)})
	}
	knownFields.Store(t, out)
	return out
}

// walkFields visits every stored field of a type, at any depth, and skips what lies below a field if visit returns false.
func walkFields(t reflect.Type, seen map[reflect.Type]bool, visit func(owner reflect.Type, f field) bool) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Array || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || seen[t] {
		return
	}
	seen[t] = true
	for _, f := range fieldsOf(t) {
		if visit(t, f) {
			walkFields(f.typ, seen, visit)
		}
	}
}

// newestOf caches newest.
var newestOf sync.Map // reflect.Type to uint32

// newest is the highest version that a field of the type needs.
func newest(t reflect.Type) uint32 {
	if known, ok := newestOf.Load(t); ok {
		return known.(uint32)
	}
	version := VersionMin
	walkFields(t, map[reflect.Type]bool{}, func(_ reflect.Type, f field) bool {
		version = max(version, f.since)
		return true
	})
	newestOf.Store(t, version)
	return version
}

// worded chooses a text for a row: cluster version 1 has to keep its wording, because rows are hashed.
func (tx *Tx) worded(version1, current string) string {
	if tx.ClusterVersion() < 2 {
		return version1
	}
	return current
}
