package httpd_test

import (
	"net"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestThePanelAtTheClusterAddressMayCallEveryNode(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	_, port, _ := net.SplitHostPort(fsm.Nodes.Get(s.f.Read(), "node1").Address)
	for _, configured := range []string{"192.0.2.10", "2001:db8::10", ""} {
		s.set(func(c *api.Config) { c.APIAddress = configured })
		for _, host := range []string{"192.0.2.10", "2001:db8::10"} {
			origin := "https://" + net.JoinHostPort(host, port)
			allowed := s.want(200, "GET", "/v1/vms", "", "Origin", origin).header.Get("Access-Control-Allow-Origin") == origin
			if allowed != (host == configured) {
				t.Errorf("with api_address %q, %s is allowed: %t", configured, origin, allowed)
			}
		}
	}
}
