package cli

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestARevertClaimsNoMoreThanItDid(t *testing.T) {
	t.Parallel()
	const lost = "disk root is made anew, blank: what was on it is not back"
	for _, c := range []struct {
		answer     api.Applied
		want, wont string
	}{
		{api.Applied{Changed: 1}, "vm/web was reverted to revision 12\n", "not"},
		{api.Applied{}, "nothing to do: vm/web already matches revision 12", "not be restored"},
		{api.Applied{Changed: 1, Lost: []string{lost}}, lost, "revision 12\n"},
		{api.Applied{Lost: []string{lost}}, lost, "revision 12\n"},
	} {
		f := newFakeCluster(t, map[string]any{"POST /v1/revert/vm/web": c.answer, "GET /v1/diff/vm/web": api.Diff{Action: "none"}})
		got := f.command(t, "revert", "vm/web", "--to", "12")
		if got.status != statusDone || !strings.Contains(got.out, c.want) || strings.Contains(got.out, c.wont) {
			t.Errorf("%+v: status %d, want %q and not %q: %s%s", c.answer, got.status, c.want, c.wont, got.out, got.err)
		}
	}
}
