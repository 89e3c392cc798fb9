package cmdline_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

func TestAShellReadsTheSameWords(t *testing.T) {
	t.Parallel()
	for _, value := range []string{"", "a b", "it's", "Pay $roll `echo old`", `"\`, "*", "~", "a;b", "100%s", "a\nb"} {
		line := cmdline.New("vm label %s note=%s", value, value).In("shop").String()
		out, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s|' `+line).Output()
		if err != nil {
			t.Fatal(err)
		}
		want := []string{"debvisor", "vm", "label", value, "note=" + value, "--tenant", "shop", ""}
		if got := strings.Split(string(out), "|"); !slices.Equal(got, want) {
			t.Errorf("%s became %q", line, got)
		}
	}
}

func TestTheRequestFollowsItsCommand(t *testing.T) {
	t.Parallel()
	start := cmdline.StartVM("web").In("shop")
	if start.String() != "debvisor vm start web --tenant shop" || start.Request.Tenant != "shop" {
		t.Errorf("got %#v", start)
	}
	if changed := start.With("--no-wait"); changed.Request.Path != "" {
		t.Errorf("another command has kept the request: %#v", changed)
	}
	if scrub := cmdline.ScrubStore("vault").In("shop"); scrub.Request.Tenant != "" {
		t.Errorf("a store has no tenant: %#v", scrub)
	}
}
