package hcledit_test

import (
	"testing"

	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/internal/lib/hcledit"
)

func TestOnlyTheSettingChanges(t *testing.T) {
	t.Parallel()
	set := hcledit.Setting{Block: "b", Name: "x", Value: cty.StringVal("1")}
	remove := hcledit.Setting{Block: "b", Name: "y"}
	for name, c := range map[string]struct {
		before, after string
		setting       hcledit.Setting
	}{
		"an empty file":        {"", "b {\n  x = \"1\"\n}\n", set},
		"no last newline":      {"a=1 # mine", "a=1 # mine\nb {\n  x = \"1\"\n}\n", set},
		"a commented block":    {"# b {\n# }\n", "# b {\n# }\nb {\n  x = \"1\"\n}\n", set},
		"an empty block":       {"b {}\n", "b {\n  x = \"1\"\n}\n", set},
		"a block on one line":  {"b { y = 2 } # mine\n", "b {\n  y = 2\n  x = \"1\"\n} # mine\n", set},
		"a comment in a block": {"b {\n\ty = 2 # mine }\n}\n", "b {\n\ty = 2 # mine }\n  x = \"1\"\n}\n", set},
		"another value":        {"x = 0\nb {\n  x    = (0) # mine\n}\n", "x = 0\nb {\n  x    = \"1\" # mine\n}\n", set},
		"a removal":            {"b { y = 2 }\n", "b {  }\n", remove},
		"nothing to remove":    {"y = 2\n", "y = 2\n", remove},
		"at the top":           {"b {\n  x = 0\n}\n", "b {\n  x = 0\n}\nx = true\n", hcledit.Setting{Name: "x", Value: cty.True}},
		"text stays text":      {"", "x = \"$${a}\\\"\\n\"\n", hcledit.Setting{Name: "x", Value: cty.StringVal("${a}\"\n")}},
	} {
		got, err := hcledit.Apply([]byte(c.before), c.setting, c.setting)
		if err != nil || string(got) != c.after {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.after)
		}
	}
	if _, err := hcledit.Apply([]byte("b {"), set); err == nil {
		t.Error("a broken file was edited")
	}
}
