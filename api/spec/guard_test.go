package spec_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

func TestHugeNumbersAreRefusedWhereverTheyArise(t *testing.T) {
	t.Parallel()
	for _, expression := range []string{
		`tostring(tonumber("1e-99999999"))`, `tostring("1e-99999999" + 0)`, `"${-"1e99999999"} "`, `"1e-99999999" <= 1`,
		`format("%s%f", "a", "1e99999999")`, `tostring(max(["1e99999999"]...))`, `ceil("1e999999999")`, `range("1e-99999999")`,
		`"${1e300 * 1e300 * 1e300} "`, `tonumber("` + strings.Repeat("9", 500_000) + `")`, `1e-99999999`,
	} {
		text := "locals {\n a = " + expression + "\n}\n"
		if _, err := parse(text); err == nil || !strings.Contains(err.Error(), "NumberBitsMax") {
			t.Errorf("%.60s: got %v", expression, err)
		}
	}
	if _, err := parse("variable \"a\" {\n type = set(number)\n default = [\"1e-99999999\"]\n}\n"); err == nil {
		t.Error("a set takes it")
	}
	if _, diags := spec.ParseSyntax([]byte(`name = 1e-99999999`), "agent.hcl"); !diags.HasErrors() {
		t.Error("a node's configuration takes it")
	}
	mustParse(t, `tenant "a" { description = format("%s-%d", lower("123E4567"), "7" + 1) }`) // a commit ID is no number
}

// busy takes over a hundred million steps.
const busy = "locals {\n l = range(256)\n}\ntenant \"a\" {\n for_each = range(1000)\n" +
	" description = length([for a in local.l : length([for b in local.l : 1 if true])])\n}\n"

func TestEvaluationCanBeInterrupted(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	files := []spec.File{{Name: "a.hcl", Data: []byte(busy)}}
	if _, err := spec.ParseContext(ctx, files, spec.Options{}); !errors.Is(err, context.Canceled) {
		t.Errorf("interrupted: got %v", err)
	}
}

func TestFileMeansTheSameFromAnyEditor(t *testing.T) {
	t.Parallel()
	const text = "# a comment\nvm \"a\" {\n cpus = 1\n memory = \"2Gi\"\n nic {\n network = \"lan\"\n mac = \"52:54:00:AB:CD:EF\"\n }\n" +
		" cloud_init {\n user_data = <<-EOT\n  #!/bin/sh\n  true\n EOT\n }\n}\n"
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	for name, variant := range map[string]string{
		"LF": text, "CRLF": crlf, "CR": strings.ReplaceAll(text, "\n", "\r"), "BOM": "\ufeff" + crlf,
		"padded": strings.Replace(text, "<<-EOT", "<<-EOT  ", 1),
		"UTF-16": "\xff\xfe" + strings.Join(strings.Split(crlf, ""), "\x00") + "\x00",
	} {
		set := mustParse(t, variant)
		if len(set.Objects) != 1 {
			t.Fatalf("%s: %d objects", name, len(set.Objects))
		}
		// The stored spelling is what makes a second plan find no changes.
		if vm := set.Objects[0].Value.(*api.VM); vm.CloudInit.UserData != "#!/bin/sh\ntrue\n" || vm.NICs[0].MAC != "52:54:00:ab:cd:ef" {
			t.Errorf("%s: got %+v, %+v", name, vm.CloudInit, vm.NICs)
		}
	}
}
