package spec_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

func TestAnExportedStandbyEqualsOnlyItsOwnBlock(t *testing.T) {
	t.Parallel()
	blocks := []string{``, `standby {}`, `standby { wait = "0s" }`, `standby { max_loss = "0s" }`, `standby { rpo = "90s" }`}
	declare := func(block string) []spec.Object {
		return mustParse(t, "vm \"db\" {\ncpus = 1\nmemory = \"1GiB\"\n"+block+"\n}").Objects
	}
	for _, have := range blocks {
		text, err := spec.Format(api.KindVM, declare(have)[0].Value)
		if err != nil {
			t.Fatal(err)
		}
		exported := mustParse(t, string(text)).Objects[0].Value
		for _, want := range blocks {
			d := spec.Diff(declare(want), func(string, string) api.Object { return exported })[0]
			if (d.Action == spec.None) != (have == want) {
				t.Errorf("from %q to %q: %s", have, want, d.Action)
			}
		}
	}
}
