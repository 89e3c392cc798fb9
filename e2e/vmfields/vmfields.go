// Package vmfields walks the fields of a VM, for the tests of code that lists them by hand. Its own tests cover the exported
// lists, and the agent and the CLI have one test each for theirs. docs/checklists/new-vm-setting.md names the lists.
package vmfields

import (
	"cmp"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lint"
)

// Field is a stored field that has no fields of its own.
type Field struct {
	Path    string   // JSON names without list indexes, e.g. disks.wwn
	Since   uint32   // the first cluster version that can store it
	Choices []string // its values in api/openapi/enums.txt; empty: it has no fixed set

	index []int
	typ   reflect.Type
}

// examples are valid values of the fields that refuse the default sample of their type.
var examples = map[string]any{
	"cpu_model":                 "Haswell-noTSX",
	"cpus_max":                  8,
	"machine_version":           "7.2",
	"memory_bytes":              96 * api.MiB,
	"memory_max_bytes":          512 * api.MiB,
	"smbios.uuid":               "5e1f0c3a-7b52-4d69-8a10-2c4e6f8091ab",
	"disks.wwn":                 "0x5000c500a1b2c3d4",
	"nics.mac":                  "52:54:00:12:34:56",
	"nics.mtu":                  1400,
	"nics.pci_slot":             18,
	"nics.bytes_per_second_max": 10 * api.MiB,

	"disks.read_bytes_per_second_max":  10 * api.MiB,
	"disks.write_bytes_per_second_max": 10 * api.MiB,
}

// Of lists the fields of a struct at any depth.
func Of[T any](t testing.TB) []Field {
	t.Helper()
	w := walker{t: t, choices: readChoices(t)}
	w.walk(reflect.TypeFor[T](), Field{Since: 1})
	return w.fields
}

type walker struct {
	t       testing.TB
	choices map[string][]string // by TYPE.FIELD
	fields  []Field
}

func (w *walker) walk(owner reflect.Type, parent Field) {
	for i := range owner.NumField() {
		declared := owner.Field(i)
		name, _, _ := strings.Cut(declared.Tag.Get("json"), ",")
		if name == "-" || !declared.IsExported() {
			continue
		}
		since, err := strconv.ParseUint(cmp.Or(declared.Tag.Get("since"), "1"), 10, 32)
		if err != nil {
			w.t.Fatalf("since tag of %s.%s: %v", owner, declared.Name, err)
		}
		if !declared.Anonymous {
			name = cmp.Or(name, declared.Name)
		}
		f := Field{Path: strings.Trim(parent.Path+"."+name, "."), Since: max(parent.Since, uint32(since)),
			Choices: w.choices[owner.Name()+"."+name], index: append(slices.Clone(parent.index), i), typ: declared.Type}
		inner := declared.Type
		for inner.Kind() == reflect.Pointer || inner.Kind() == reflect.Slice {
			inner = inner.Elem()
		}
		if inner.Kind() == reflect.Struct && inner != reflect.TypeFor[time.Time]() {
			w.walk(inner, f)
		} else {
			w.fields = append(w.fields, f)
		}
	}
}

func readChoices(t testing.TB) map[string][]string {
	root, err := lint.Root(".")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(root, "api", "openapi", "enums.txt"))
	if err != nil {
		t.Fatal(err)
	}
	choices := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		names, values, found := strings.Cut(strings.TrimSpace(line), ": ")
		if !found || strings.HasPrefix(line, "#") {
			continue
		}
		for name := range strings.FieldsSeq(names) {
			choices[name] = strings.Split(values, ", ")
		}
	}
	return choices
}

// Samples returns values of the field that are not zero: all its choices, or else one value.
func (f Field) Samples() []any {
	if example, ok := examples[f.Path]; ok {
		return []any{example}
	}
	if len(f.Choices) == 0 || f.typ.Kind() != reflect.String {
		return []any{sample(f.typ).Interface()}
	}
	var samples []any
	for _, choice := range f.Choices {
		samples = append(samples, choice)
	}
	return samples
}

func sample(typ reflect.Type) reflect.Value {
	v := reflect.New(typ).Elem()
	switch {
	case typ == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(3, 0).UTC()))
	case typ.Kind() == reflect.Pointer:
		v.Set(sample(typ.Elem()).Addr())
	case typ.Kind() == reflect.Slice:
		v.Set(reflect.Append(v, sample(typ.Elem())))
	case typ.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(typ))
		v.SetMapIndex(sample(typ.Key()), sample(typ.Elem()))
	case typ.Kind() == reflect.String:
		v.SetString("sample")
	case typ.Kind() == reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(3).Convert(typ))
	}
	return v
}

// In returns the field within the struct that root points to, and uses the first element of each list. It creates the blocks and
// elements that are missing on the way.
func (f Field) In(root any) reflect.Value {
	v := reflect.ValueOf(root)
	for _, i := range f.index {
		for v.Kind() != reflect.Struct {
			v = enter(v)
		}
		v = v.Field(i)
	}
	return v
}

func enter(v reflect.Value) reflect.Value {
	if v.Kind() == reflect.Pointer {
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		return v.Elem()
	}
	if v.Len() == 0 {
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	}
	return v.Index(0)
}

// Set stores a value in the field of the struct that root points to.
func (f Field) Set(root, value any) { f.In(root).Set(reflect.ValueOf(value).Convert(f.typ)) }

// Filled returns a struct in which no field is zero.
func Filled[T any](t testing.TB) *T {
	t.Helper()
	filled := new(T)
	for _, f := range Of[T](t) {
		f.Set(filled, f.Samples()[0])
	}
	return filled
}

// List is a set of paths, separated by white space. A path includes the fields below it.
type List string

// Has reports whether the list includes a field.
func (l List) Has(f Field) bool { return slices.ContainsFunc(strings.Fields(string(l)), f.within) }

func (f Field) within(path string) bool { return strings.HasPrefix(f.Path+".", path+".") }

// Check fails the test for each path that names none of the fields.
func (l List) Check(t testing.TB, fields []Field) {
	t.Helper()
	for path := range strings.FieldsSeq(string(l)) {
		if !slices.ContainsFunc(fields, func(f Field) bool { return f.within(path) }) {
			t.Errorf("the test lists %s, which is not a field", path)
		}
	}
}

// Effect returns what VM.EffectOn reports if the field of an otherwise empty VM gets a value.
func (f Field) Effect(value any) (online, nextStart []string) {
	var before, after api.VM
	f.In(&before)
	f.Set(&after, value)
	return before.EffectOn(&after, false)
}

// HasEffect reports whether VM.EffectOn knows the field.
func (f Field) HasEffect() bool {
	return slices.ContainsFunc(f.Samples(), func(value any) bool {
		online, nextStart := f.Effect(value)
		return len(online)+len(nextStart) > 0
	})
}
