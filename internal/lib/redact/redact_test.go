package redact

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestPrivateValuesAreOmitted(t *testing.T) {
	for _, document := range []string{
		`{"items": [{"vm": {"cloud_init": {"hostname": "canary"}, "labels": {"env": "kept"}}}]}`,
		`{"work": {"host": {"env": {"A": "canary"}, "command": ["canary"], "user": "kept"}}}`,
		`{"path": ["cloud_init", "kept"], "before": "canary", "after": "canary"}`,
		`{"url": "https://canary:canary@kept.invalid/canary?canary"}`,
		`"was changed: labels.env from \"a\" to \"kept\", cloud_init.files[0].path from \"canary\" to nothing"`,
		`"kept was changed: host from nothing to {\"command\":[\"canary..."`,
		`"kept was changed: host.env.A from \"canary\" to nothing"`,
		`"step kept (change host.command = [\"canary\"] -> [\"true\"]): done"`,
		`"set kept = 1 and remove cloud_init.hostname = \"canary\""`,
		`{"set": {"host.env.A": "canary", "cloud_init.hostname": "canary", "cpus": "kept"}}`,
		`"kept: exit status 1: canary\ncanary"`,
		`"kept: timed out after 1m0s: canary"`,
		`"kept dvk_admin_` + strings.Repeat("canary", 9) + `"`,
		`"debvisor1-` + strings.Repeat("canary", 17) + `@kept"`,
		`"kept -----BEGIN EC PRIVATE KEY-----\ncanary"`,
		`{"before": {"variants": {"a": "canary"}}, "after": {"smbios": {"serial": "canary"}, "os": "kept"}}`,
		`"kept was changed: variants.a from \"canary\" to nothing"`,
		`"kept was changed: host from nothing to {\"env\":{\"A\":\"canary..."`,
		`"kept: change ovf_property \"pin\".value = \"canary\""`,
		`{"path": ["host"], "after": {"env": {"A": "canary"}, "on": "kept"}}`,
		`{"field": "guest.env.kept", "after": "canary"}`,
		`"s3://canary@kept/canary"`,
		`"the last check from node1 was kept"`,
	} {
		got, err := JSON([]byte(document))
		if err != nil || strings.Contains(string(got), "canary") || !strings.Contains(string(got), "kept") {
			t.Errorf("%s: got %s, %v", document, got, err)
		}
	}
}

func FuzzRedact(f *testing.F) {
	f.Add([]byte(`{"path": [1, "env"], "after": {"url": "s3://a@b/c"}, "n": 18446744073709551615}`))
	f.Fuzz(func(t *testing.T, document []byte) {
		if got, err := JSON(document); err == nil && !json.Valid(got) {
			t.Errorf("got %s", got)
		}
	})
}

func TestTheOutputOfACrashedCommandIsOmitted(t *testing.T) {
	t.Parallel()
	const result = "the check failed: sh: signal: aborted (core dumped):"
	if got := Text(result + " confidential"); got != result+" "+omitted {
		t.Errorf("got %q", got)
	}
}
