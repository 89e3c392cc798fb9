package emptyfilter

import (
	"reflect"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// fill gives v one of each nested struct, and makes all other lists and maps empty.
func fill(v reflect.Value) {
	switch kind := v.Kind(); {
	case !v.CanSet():
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case kind == reflect.Struct:
		for _, field := range v.Fields() {
			fill(field)
		}
	case kind == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 0, 0))
	}
}

func TestEveryListedFilterIsFoundUntilItIsOmitted(t *testing.T) {
	for _, kind := range api.Kinds() {
		name := kind.Name
		o := kind.New()
		fill(reflect.ValueOf(o).Elem())
		var paths []string
		for _, f := range Find(o) {
			if IsFilter(name, f.Field) {
				paths = append(paths, f.Path)
			}
		}
		Omit(o)
		if want := filtersOf(name); !slices.Equal(paths, want) || len(Find(o)) > 0 {
			t.Errorf("%s: found %v and then %v, want %v and then nothing", name, paths, Find(o), want)
		}
	}
}
