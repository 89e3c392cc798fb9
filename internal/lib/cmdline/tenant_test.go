package cmdline_test

import (
	"testing"

	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

func TestAdviceHasATenantOnlyWhereTheCommandAcceptsOne(t *testing.T) {
	t.Parallel()
	for line, suffix := range map[string]string{
		"vm start web": " --tenant shop", "backup list": " --tenant shop", "cost price-book assign standard": " --tenant shop",
		"node drain node1": "", "backup-store scrub vault": "", "cost price-book list": "", "vmx": "",
	} {
		if got, want := cmdline.New(line).In("shop").String(), "debvisor "+line+suffix; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
