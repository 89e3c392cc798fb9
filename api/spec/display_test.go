package spec_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

func TestFieldsAreShownAsInFiles(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ kind, field, value, want string }{
		{"backup_policy", "every_ns", "86400000000000", `every = "24h"`},
		{"backup_policy", "test.every_ns", "604800000000000", `test.every = "7d"`},
		{"vm", "disks[1].size_bytes", "1073741824", `disk[1].size = "1GiB"`},
		{"image", "size_bytes", "12345", `size = 12345`},
		{"vm", "labels.max_bytes", `"1024"`, `labels.max_bytes = "1024"`},
		{"vm", "labels.a_secrets.b", `"c"`, `labels.a_secrets.b = "c"`},
		{"flag", "variants.max_bytes", "1024", `variants.max_bytes = 1024`},
		{"job", "host.env_secrets.TOKEN", `"db.root"`, `host.env.TOKEN = secret("db/root")`},
		{"task", "args.grace_ns", "60000000000", `args.grace = "1m"`},
		{"vm", "cloud_init.users[0].password_hash", `"canary"`, `cloud_init.user[0].password_hash = (not shown)`},
		{"trash", "vm.cloud_init.user_data", `"canary"`, `vm.cloud_init.user_data = (not shown)`},
	} {
		if got := spec.RenderField(c.kind, spec.Create, api.FieldChange{Field: c.field, After: []byte(c.value)}); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

func TestNoPlanShowsNanosecondsOrBytes(t *testing.T) {
	t.Parallel()
	const value = "86400000000000"
	for _, kind := range api.Kinds() {
		for _, a := range spec.Attributes(kind.Name) {
			got := spec.RenderField(kind.Name, spec.Update, api.FieldChange{Field: a.Field, After: []byte(value)})
			hasUnit := strings.HasSuffix(a.Field, "_ns") || strings.Contains(a.Field, "_bytes")
			if !strings.HasPrefix(got, "+ "+a.Path+" = ") || hasUnit && strings.Contains(got, value) {
				t.Errorf("%s: %s", kind.Name, got)
			}
		}
	}
}
