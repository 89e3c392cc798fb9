package daemon

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/internal/service"
)

func TestAHostChoosesItsFallbackAddress(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ subnet, listen, recorded, want, problem string }{
		{"10.8.0.0/24", "[::]:7443", "", "10.8.0.1:7443", ""},
		{"10.8.0.0/24", "[::]:7443", "10.8.0.2:7443", "10.8.0.2:7443", ""},
		{"10.8.0.0/24", "[::]:7443", "10.8.0.3:7443", "10.8.0.1:7443", ""},
		{"fd08::/64", "[::]:7443", "", "[fd08::1]:7443", ""},
		{"10.7.0.0/24", "[::]:7443", "10.7.0.1:7443", "10.7.0.1:7443", "no address"},
		{"10.8.0.0/24", "192.0.2.1:7443", "10.8.0.1:7443", "", "listens only"},
		{"192.0.2.0/24", "[::]:7443", "", "", "cluster address"},
	} {
		h := host{listen: netip.MustParseAddrPort(c.listen), recorded: c.recorded}
		h.primary = []netip.Addr{netip.MustParseAddr("::ffff:192.0.2.1")}
		for own := range strings.FieldsSeq("192.0.2.1/24 10.8.0.9/32 10.8.0.1/24 10.8.0.2/24 fd08::1/64") {
			h.own = append(h.own, netip.MustParsePrefix(own))
		}
		var report service.LinkReport
		got := h.choose(netip.MustParsePrefix(c.subnet), &report)
		if got != c.want || !strings.Contains(report.Problem, c.problem) || (report.Remedy == "") != (c.problem == "") {
			t.Errorf("%+v: got %q and %+v", c, got, report)
		}
	}
}
