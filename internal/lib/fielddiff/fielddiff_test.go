package fielddiff_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/debvisor/debvisor/internal/lib/fielddiff"
)

func TestListsAreComparedAsInThePanel(t *testing.T) {
	t.Parallel()
	raw, err := os.ReadFile("../../../api/panel/web/src/parts/diff.cases.json")
	if err != nil {
		t.Fatal(err)
	}
	var cases []struct {
		Name          string
		Before, After any
		Want          []string
	}
	if err := json.Unmarshal(raw, &cases); err != nil {
		t.Fatal(err)
	}
	for _, c := range cases {
		var got []string
		for _, f := range (fielddiff.Rules{SplitValues: true}).Compare(c.Before, c.After) {
			line := fmt.Sprintf("%s: %s -> %s %s", f.Field, cmp.Or(string(f.Before), "none"), cmp.Or(string(f.After), "none"), f.Item)
			got = append(got, strings.TrimSpace(line))
		}
		if !slices.Equal(got, c.Want) {
			t.Errorf("%s: got %q, want %q", c.Name, got, c.Want)
		}
	}
}

// Apply and revert skip an object that has no changed field.
func TestOnlyEqualListsHaveNoChanges(t *testing.T) {
	t.Parallel()
	value := rapid.SampledFrom([]any{"a", "b"})
	object := rapid.MapOfN(rapid.SampledFrom([]string{"name", "mac", "other"}), value, 0, 2).AsAny()
	rapid.Check(t, func(t *rapid.T) {
		lists := rapid.OneOf(rapid.SliceOfN(object, 1, 4), rapid.SliceOfN(value, 1, 4))
		before := lists.Draw(t, "before")
		after := rapid.OneOf(lists, rapid.Permutation(before)).Draw(t, "after")
		changes := fielddiff.Rules{SplitValues: true}.Compare(before, after)
		if (len(changes) == 0) != reflect.DeepEqual(before, after) {
			t.Fatalf("the changes are %s", changes)
		}
	})
}
