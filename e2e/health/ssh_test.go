package health_test

import (
	"net/http"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

func TestTheSSHTunnelLeadsOnlyToAnAssignedPrivateAddress(t *testing.T) {
	t.Parallel()
	const path = "/v1/vms/web/ssh-target"
	w := newWorld(t)
	w.must(fsm.Networks.Put(&api.Network{Meta: owned("lan"), Driver: api.NetworkBridge, Bridge: "br0", Subnets: []string{"192.0.2.0/24"}}))
	w.must(fsm.Networks.Put(&api.Network{Meta: owned("inside"), Driver: api.NetworkNAT, Subnets: []string{"fd80::/64", "10.80.0.0/24"}}))
	w.connectWeb(api.NIC{Network: "lan"})
	if got := w.request("root", http.MethodGet, path, ""); got.Code != http.StatusConflict {
		t.Errorf("on the hosts' LAN: %d %s", got.Code, got.Body)
	}
	w.connectWeb(api.NIC{Network: "lan"}, api.NIC{Network: "inside", Addresses: []string{"fd80::9", "10.80.0.9"}})
	if got := get[api.SSHTarget](w, path); got != (api.SSHTarget{Network: "inside", Address: "10.80.0.9"}) {
		t.Errorf("got %+v", got)
	}
	w.do(fsm.CreateKey.Entry(fsm.KeyCreate{Name: "reader", Hash: httpd.HashSecret(rootSecret), Role: "viewer"}))
	for _, path := range []string{path, "/v1/vms/web/ssh"} {
		if got := w.request("reader", http.MethodGet, path, ""); got.Code != http.StatusForbidden {
			t.Errorf("%s without the permission: %d", path, got.Code)
		}
	}
}
