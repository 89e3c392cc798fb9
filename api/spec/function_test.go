package spec_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

func output(expression string) string { return "output \"o\" {\nvalue = " + expression + "\n}\n" }

func TestFunctionResults(t *testing.T) {
	t.Parallel()
	for expression, want := range map[string]string{
		`cidrsubnet("10.0.7.1/16", 8, 255)`:       "10.0.255.0/24",
		`cidrsubnet("172.16.0.0/12", 4, 2)`:       "172.18.0.0/16",
		`cidrsubnet("fd00::/48", 16, 258)`:        "fd00:0:0:102::/64",
		`coalesce(null, "", 0, 1)`:                "0",
		`flatten([[1, [null]], [], {a = [2]}])`:   `[1, null, {"a" = [2]}]`,
		`replace("/a/.b", "/a/", "$1")`:           "$1.b",
		`[length("né"), length({a = 1})]`:         "[2, 1]",
		`jsonencode({b = [0.1, null], a = "\n"})`: `{"a":"\n","b":[0.1,null]}`,
		`jsonencode(null)`:                        "null",
		`yamlencode({on = ["no", 1e-9]})`:         "\"on\":\n  - \"no\"\n  - 1.0e-09\n",
		`[for i in range(1) : yamlencode(i)]`:     `["0\n"]`,
	} {
		if got := mustParse(t, output(expression)).Outputs[0].Text; got != want {
			t.Errorf("%s = %q, want %q", expression, got, want)
		}
	}
}

func TestFunctionsRefuseBadArguments(t *testing.T) {
	t.Parallel()
	big := fmt.Sprintf("locals { big = %q }\n", strings.Repeat("x", 2000))
	for expression, want := range map[string]string{
		`cidrsubnet("10.0.0.0/16", 8, 256)`:  "less than 256",
		`cidrsubnet("10.0.0.0/16", 8, 1/0)`:  "less than 256",
		`cidrsubnet("10.0.0.0/16", 17, 0)`:   "0 to 16",
		`cidrsubnet("::/0", 1, "1e99999")`:   "NumberBitsMax",
		`coalesce(null, "")`:                 "null or empty",
		`flatten("a")`:                       "must be a list",
		`jsonencode([secret("a")])`:          "secret()",
		`yamlencode({a = secret("a")})`:      "secret()",
		`secret("a")`:                        "secret()",
		`replace(local.big, "x", local.big)`: "ValueSizeMax",
	} {
		_, err := parse(big + output(expression))
		wantRefusal(t, err, api.CodeInvalid, want)
	}
	for _, expression := range []string{
		`[for i in range(99) : replace(local.big, "x", local.big)]`,
		`[for i in range(99) : jsonencode(jsonencode(local.big))]`,
		strings.Repeat("format(", 60) + `"a"` + strings.Repeat(")", 60),
	} {
		_, err := parse(big + output(expression))
		wantRefusal(t, err, api.CodeLimit, "ExpressionWeight")
	}
}

// FuzzEncode checks that a YAML reader gets the same value from yamlencode as a JSON reader from jsonencode.
func FuzzEncode(f *testing.F) {
	for _, seed := range []string{`[[1,[]],{"a":{"b":[{"c":null,"d":{}}]}}]`, `{"<<":"\u0000\u007f\u0085\u2028\ufeff😀: #\n"}`, `1e60`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		file := lines(`variable "v" {};output "j" { value = jsonencode(var.v) };output "y" { value = yamlencode(var.v) }`)
		set, err := parse(file, spec.Options{VarFiles: []spec.File{{Data: []byte(`{"v":` + value + "}")}}})
		if err != nil {
			return
		}
		var fromYAML any
		if err := yaml.Unmarshal([]byte(set.Outputs[1].Text), &fromYAML); err != nil {
			t.Fatalf("%v\n%s", err, set.Outputs[1].Text)
		}
		again, err := json.Marshal(fromYAML)
		if err != nil {
			t.Fatal(err)
		}
		var both []any
		if err := json.Unmarshal(fmt.Appendf(nil, "[%s,%s]", set.Outputs[0].Text, again), &both); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(both[0], both[1]); diff != "" {
			t.Fatal(diff)
		}
	})
}
