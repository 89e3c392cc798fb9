package spec_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

func flagFile(variants, percent string) string {
	return "flag \"f\" {\n default = \"a\"\n variants = " + variants + "\n rule {\n users = [\"ada\"]\n variant = \"a\"\n" + percent + "\n}\n}"
}

func TestVariantsKeepTheirTypesInFiles(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]any{
		`false`: false, `"1"`: "1", `0.1`: 0.1, `-3`: -3.0, `{}`: map[string]any{},
		`{ "for" = null, maxItems = [1, { "a b" = "$${x}" }, []] }`: map[string]any{
			"for": nil, "maxItems": []any{1.0, map[string]any{"a b": "${x}"}, []any{}}},
	} {
		f := mustParse(t, flagFile("{ a = "+text+" }", "percent = 0")).Objects[0].Value.(*api.Flag)
		if diff := cmp.Diff(want, f.Variants["a"]); diff != "" {
			t.Errorf("%s: %s", text, diff)
		}
		written, err := spec.Format(api.KindFlag, f)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(api.Object(f), mustParse(t, string(written)).Objects[0].Value); diff != "" {
			t.Errorf("%s: %s", written, diff)
		}
	}
	for text, want := range map[string]string{
		`[1]`: "must be a map", `{ a = { b = secret("db") } }`: "secret", `{ a = 1, b = "x" }`: "variants.b: is a string",
	} {
		if _, err := parse(flagFile(text, "")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestPlansTellZeroFromOmittedInFlags(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ before, after, want string }{
		{flagFile("{ a = 1 }", ""), flagFile("{ a = 1 }", "percent = 0"), "+ rule[0].percent = 0"},
		{flagFile("{ a = 1 }", ""), flagFile("{ a = 1, b = 0 }", ""), "+ variants.b = 0"},
		{flagFile("{ a = false }", ""), flagFile(`{ a = "" }`, ""), `~ variants.a = false -> ""`},
		{flagFile("{ a = {} }", ""), flagFile("{ a = { b = [] } }", ""), `~ variants.a = {} -> {"b":[]}`},
		{flagFile("{ a = 1.0 }", "percent = 0"), flagFile("{ a = 1 }", "percent = 0"), "1 unchanged"},
	} {
		before := mustParse(t, c.before).Objects[0].Value
		diffs := spec.Diff(mustParse(t, c.after).Objects, func(string, string) api.Object { return before })
		if got := spec.RenderDiffUncut(diffs, false); !strings.Contains(got, c.want) {
			t.Errorf("no %q in:\n%s", c.want, got)
		}
	}
}
