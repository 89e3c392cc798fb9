package dependents

import (
	"encoding/json"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/reference"
)

// fill writes its own path into every text of a value, and returns these paths.
func fill(v reflect.Value, path string) (paths []string) {
	switch kind := v.Kind(); {
	case kind == reflect.String:
		v.SetString(path)
		return []string{path}
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return fill(v.Elem(), path)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		return fill(v.Index(0), path)
	case kind == reflect.Map:
		item := reflect.New(v.Type().Elem()).Elem()
		fill(item, path)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf(path), item)
		return []string{path}
	case kind == reflect.Struct && v.Type() != reflect.TypeFor[api.Meta]():
		for f, value := range v.Fields() {
			if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); f.IsExported() && name != "description" {
				paths = append(paths, fill(value, strings.Trim(path+"."+name, "."))...)
			}
		}
	}
	return paths
}

func filled(kind api.Kind) (api.Object, []string) {
	o := kind.New()
	return o, fill(reflect.ValueOf(o).Elem(), "")
}

func secretFields(prefix string, fields []spec.Field) (paths []string) {
	for _, f := range fields {
		if f.Secret {
			paths = append(paths, prefix+f.JSON)
		}
		paths = append(paths, secretFields(prefix+f.JSON+".", f.Fields)...)
	}
	return paths
}

func TestEveryTextFieldIsAReferenceOrKnownNotToBeOne(t *testing.T) {
	t.Parallel()
	const file = "testdata/plain-fields.txt"
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	plain := map[string][]string{}
	for line := range strings.Lines(string(raw)) {
		kind, paths, _ := strings.Cut(line, ":")
		plain[kind] = append(plain[kind], strings.Fields(paths)...)
	}
	for _, kind := range api.Kinds() {
		if !kind.UserEdits {
			continue
		}
		known := slices.Concat(plain[kind.Name], secretFields("", spec.Fields(kind.Name)))
		for _, f := range reference.Fields(kind.Name) {
			known = append(known, f.Path)
		}
		_, paths := filled(kind)
		paths = slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, ".-") }) // not stored
		if paths = slices.DeleteFunc(paths, func(path string) bool { return slices.Contains(known, path) }); len(paths) > 0 {
			t.Errorf("tag these fields with refers, or list them in %s:\n%s: %s", file, kind.Name, strings.Join(paths, " "))
		}
	}
}

func TestEveryDeclaredReferenceIsFound(t *testing.T) {
	t.Parallel()
	for _, kind := range api.Kinds() {
		for _, f := range reference.Fields(kind.Name) {
			if f.AnyKind() {
				continue
			}
			o, _ := filled(kind)
			_, known := api.LookupKind(f.Kind)
			if got := reference.NamesIn(kind.Name, o, f.Kind).List; !known || slices.Contains(got, f.Path) == f.Once {
				t.Errorf("%s: %+v: got %q", kind.Name, f, got)
			}
		}
	}
}

func TestApplyEnforcesOnlyDeclaredReferencesAndGuardsSecrets(t *testing.T) {
	t.Parallel()
	for _, table := range fsm.Tables() {
		kind, _ := api.LookupKind(table.Kind())
		if !kind.UserEdits {
			continue
		}
		declared := map[string]bool{api.KindSecret: len(secretFields("", spec.Fields(kind.Name))) > 0}
		guardsSecrets := slices.ContainsFunc(table.ReferenceFields(), func(r fsm.Reference) bool { return r.Kind == api.KindSecret })
		if guardsSecrets != declared[api.KindSecret] {
			t.Errorf("%s: its table and its HCL block disagree on secrets", kind.Name)
		}
		for _, f := range reference.Fields(kind.Name) {
			declared[f.Kind] = true
		}
		for _, r := range table.ReferenceFields() {
			if !declared[r.Kind] {
				t.Errorf("%s: %s needs the tag refers", kind.Name, r.Field)
			}
		}
	}
}

func TestMatchersQueriesAndRulesNameAVM(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind, object string
		want         bool
	}{
		{api.KindRunbook, `{"match": {"vm": "web"}}`, true},
		{api.KindRunbook, `{"matchers": ["vm!=web"]}`, true},
		{api.KindRunbook, `{"match": {"tenant": "other"}, "matchers": ["vm=web"]}`, false},
		{api.KindAlertRoute, `{"match": {"vm": "web", "tenant": "shop"}}`, true},
		{api.KindAlertRoute, `{"match": {"node": "web"}}`, false},
		{api.KindSilence, `{"matchers": ["vm=web"]}`, true},
		{api.KindAlertRule, `{"expr": "up{node='a', vm = 'web'}"}`, true},
		{api.KindAlertRule, `{"expr": "up{kvm='web'}"}`, false},
		{api.KindRole, `{"rules": [{"kinds": ["*"], "names": ["web"]}]}`, true},
		{api.KindRole, `{"rules": [{"kinds": ["job"], "names": ["web"]}]}`, false},
		{api.KindRecoveryPlan, `{"tenant": "other", "vms": ["web"]}`, false},
	} {
		kind, _ := api.LookupKind(c.kind)
		o := kind.New()
		if err := json.Unmarshal([]byte(c.object), o); err != nil {
			t.Fatal(err)
		}
		names := reference.NamesIn(c.kind, o, api.KindVM)
		if got := names.Reach("shop") && slices.Contains(names.List, "web"); got != c.want {
			t.Errorf("%s %s: got %t", c.kind, c.object, got)
		}
	}
}
