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
		{api.Applied{Changed: 1}, "vm/web is what it was at 12", "not"},
		{api.Applied{}, "nothing to do: vm/web is what it was at 12", "not back"},
		{api.Applied{Changed: 1, Lost: []string{lost}}, lost, "is what it was"},
		{api.Applied{Lost: []string{lost}}, lost, "is what it was"},
	} {
		got := newFakeCluster(t, map[string]any{"POST /v1/revert/vm/web": c.answer}).command(t, "revert", "vm/web", "--to", "12")
		if got.status != statusDone || !strings.Contains(got.out, c.want) || strings.Contains(got.out, c.wont) {
			t.Errorf("%+v: status %d, want %q and not %q: %s%s", c.answer, got.status, c.want, c.wont, got.out, got.err)
		}
	}
}
