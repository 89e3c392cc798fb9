package agent

import (
	"net/netip"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

func TestAnOversizedGroupDoesNotHoldUpTheOthers(t *testing.T) {
	t.Parallel()
	large := plugins.Group{Key: "a/large", Addresses: make([]netip.Addr, api.GroupAddressesMax)}
	p := plugins.Protection{Groups: []plugins.Group{large}}
	if err := omitLargeGroups(&p); err != nil || len(p.Groups) != 1 {
		t.Fatalf("a group at the limit was omitted: %v", err)
	}
	p.Groups = append(p.Groups, plugins.Group{Key: "b/small", Addresses: make([]netip.Addr, 1)})
	if err := omitLargeGroups(&p); err == nil || len(p.Groups) != 1 || p.Groups[0].Key != "b/small" {
		t.Errorf("%d groups are left: %v", len(p.Groups), err)
	}
}
