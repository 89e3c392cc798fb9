//go:build linux

package cli

import "testing"

func TestMessagesUseTheWordsThatWereTyped(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("vm create web --memory 64MiB --disk 16MiB")
	for _, c := range []struct {
		status     int
		args, want string
	}{
		{statusError, "vm create big --memory 2048", "--memory: invalid value 2048 (allowed: 16 MiB to 64 TiB;"},
		{statusUsage, "vm create big --cpus two", `--cpus: invalid value "two" (allowed: a whole number)`},
		{statusUsage, "vm create big --shutdown-timeout 90", `invalid value "90" (allowed: a duration, e.g. 90s`},
		{statusConflict, "vm create web", "already exists"},
		{statusError, "vm disk attach web data", "--size: is required without --image or --volume"},
		{statusUsage, "ha", "see vm set --ha"},
		{statusDone, "board list --help", "debvisor bmc list"},
		{statusDone, "factor enable --help", "debvisor mfa enable"},
		{statusDone, "volume grow web-root --size +16MiB --plan", `size = "16MiB" -> "32MiB"`},
		{statusDone, "revert vm/web --to 1", "vm/web was deleted, because it did not exist at revision 1"},
	} {
		u.exits(c.status, c.args, c.want)
	}
}
