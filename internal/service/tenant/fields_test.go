package tenant

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

// writable reports whether a user who is limited to a tenant can create objects of a kind, with any role.
func writable(kind api.Kind) bool {
	return kind.TenantScope && kind.UserEdits || slices.Contains([]string{api.KindUser, api.KindRole, api.KindAPIKey}, kind.Name)
}

func fieldsOf(prefix string, t reflect.Type) (paths []string) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || t == reflect.TypeFor[time.Time]() {
		return []string{prefix}
	}
	for f := range t.Fields() {
		switch name, _, _ := strings.Cut(f.Tag.Get("json"), ","); {
		case f.Type == reflect.TypeFor[api.Meta](), name == "-", !f.IsExported():
		case f.Anonymous:
			paths = append(paths, fieldsOf(prefix, f.Type)...)
		default:
			paths = append(paths, fieldsOf(prefix+"."+name, f.Type)...)
		}
	}
	return paths
}

// classes reads testdata/fields.txt, and returns the class of each kind and field.
func classes(t *testing.T) map[string]string {
	text, err := os.ReadFile("testdata/fields.txt")
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		if !slices.Contains([]string{"harmless", "quota", "limit", "provider", "cluster"}, words[1]) {
			t.Errorf("%s has the unknown class %q", words[0], words[1])
		}
		if len(words) == 2 {
			all[words[0]] = words[1]
		}
		for _, field := range words[2:] {
			all[words[0]+"."+field] = words[1]
		}
	}
	return all
}

func TestEverythingThatATenantCanWriteIsClassified(t *testing.T) {
	t.Parallel()
	known := classes(t)
	want := func(path string) string {
		class, ok := known[path]
		if !ok {
			t.Errorf("%s is not in testdata/fields.txt; decide what keeps a tenant from harming others with it", path)
		}
		delete(known, path)
		return class
	}
	for _, kind := range api.Kinds() {
		if !kind.TenantScope && !writable(kind) {
			continue
		}
		class := want(kind.Name)
		if class == "harmless" || class == "cluster" && writable(kind) {
			t.Errorf("nothing bounds the number of objects of kind %s", kind.Name)
		}
		if writable(kind) {
			for _, path := range fieldsOf(kind.Name, reflect.TypeOf(kind.New())) {
				want(path)
			}
		}
	}
	for path := range known {
		t.Errorf("testdata/fields.txt has %s, which does not exist", path)
	}
}

func TestTheShortestGapOfASchedule(t *testing.T) {
	t.Parallel()
	for cron, want := range map[string]time.Duration{"* * * * *": time.Minute, "*/15 * * * *": 15 * time.Minute, "@daily": 24 * time.Hour,
		"0,59 0,23 * * *": time.Minute, "0,1 3 29 2 *": time.Minute, "*/25 * * * *": 10 * time.Minute} {
		if got := (schedule{cron: cron}).shortestGap(); got != want {
			t.Errorf("%s: got %v, want %v", cron, got, want)
		}
	}
}
