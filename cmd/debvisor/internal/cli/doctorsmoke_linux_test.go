package cli

import (
	"strings"
	"testing"
)

func TestDoctorSmokeLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	env, _ := startDev(t, t.TempDir(), 1)
	u := &user{env: map[string]string{}}
	for _, line := range env {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	u.run(t, "tenant", "create", "full")
	if got := u.run(t, "tenant", "set", "full", "--quota-vms", "0"); got.status != 0 {
		t.Fatal(got)
	}
	for tenant, want := range map[string]outputOf{"default": {out: "serial console"}, "full": {status: statusError, out: "quota"}} {
		got := u.run(t, "doctor", "--client", "--smoke", "--tenant", tenant, "-o", "json")
		if got.status != want.status || !strings.Contains(got.out, want.out) {
			t.Errorf("tenant %s: got %+v, want %+v", tenant, got, want)
		}
		for _, noun := range []string{"vm", "volume", "image", "trash"} {
			if got := u.run(t, noun, "list", "--tenant", tenant); got.status != 0 || strings.Contains(got.out, "smoke") {
				t.Errorf("%s list in tenant %s: %+v", noun, tenant, got)
			}
		}
	}
}
