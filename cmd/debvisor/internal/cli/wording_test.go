//go:build linux

package cli

import "testing"

func TestMessagesUseTheWordsThatWereTyped(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("vm create web --memory 64MiB --disk 16MiB")
	for _, c := range [][2]string{
		{"vm create big --memory 2048", "--memory: invalid value 2048 (allowed: 16 MiB to 64 TiB;"},
		{"vm create big --cpus two", `--cpus: invalid value "two" (allowed: a whole number)`},
		{"vm create web", "already exists"},
		{"vm disk attach web data", "--size: is required without --image or --volume"},
		{"ha", "see vm set --ha"},
		{"board list --help", "debvisor bmc list"},
		{"factor enable --help", "debvisor mfa enable"},
		{"volume grow web-root --size +16MiB --plan", "size_bytes: 16777216 -> 33554432"},
		{"revert vm/web --to 1", "vm/web was deleted, because it did not exist at revision 1"},
	} {
		u.says(c[0], c[1])
	}
}
