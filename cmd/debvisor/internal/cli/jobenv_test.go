//go:build linux

package cli

import (
	"strings"
	"testing"
)

func TestAnEditedJobNamesTheVariablesThatItKeeps(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("secret put root --file " + writeIn(t, t.TempDir(), "root", "a password"))
	const schedule = "job schedule dump --vms app=db --env DB=shop "
	u.must(schedule + "--env DRY_RUN=canary --secret-env PASSWORD=root -- dump")

	said := u.must(schedule + "-- other").err
	if !strings.Contains(said, "DRY_RUN") || !strings.Contains(said, "PASSWORD") || strings.Contains(said, "canary") {
		t.Errorf("standard error is %q, want the names without their values", said)
	}
	u.says("job show dump -o json", "DRY_RUN", "PASSWORD")

	got := u.must(schedule + "--replace-env -o json -- other")
	if all := got.out + got.err; strings.Contains(all, "DRY_RUN") || strings.Contains(all, "PASSWORD") || !strings.Contains(all, "shop") {
		t.Errorf("got %s, want only DB", all)
	}
}
