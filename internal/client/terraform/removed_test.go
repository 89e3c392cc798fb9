package terraform

import (
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

func TestRemovedItemsAreNamed(t *testing.T) {
	t.Parallel()
	stored := &api.VM{Disks: []api.Disk{{Name: "scratch"}, {Name: "orders"}},
		NICs: []api.NIC{{Network: "a", MAC: "52:54:00:00:00:01"}, {Network: "b", MAC: "52:54:00:00:00:02"}}}
	declared := &api.VM{Disks: []api.Disk{{Name: "orders"}}, NICs: []api.NIC{{Network: "b"}}}
	d := spec.Diff([]spec.Object{{Kind: api.KindVM, Value: declared}}, func(string, string) api.Object { return stored })[0]
	if got := removedItems(d); !slices.Equal(got, []string{`Removes disk "scratch"`, `Removes nic "52:54:00:00:00:01"`}) {
		t.Errorf("got %q", got)
	}
}
