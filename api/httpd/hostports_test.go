package httpd_test

import (
	"context"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

func natWith(ports string) string {
	return `{"driver":"nat","subnets":["10.80.0.0/24"],"host_ports":[` + ports + `]}`
}

func TestOnlyThoseWhoUpdateNodesOpenHostPorts(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	const path = "/v1/networks/inside?tenant=shop"
	send := s.as("admin-of-shop", `"role":"admin","tenants":["shop"]`)
	if p := send(403, "PUT", path, natWith(`"tcp/22"`)).problem(t); p.Field != "host_ports[0]" {
		t.Errorf("got %+v", p)
	}
	opened := s.want(201, "PUT", path, natWith(`"22/TCP","udp/514"`)).header.Get("ETag")
	send(200, "PATCH", path, `{"description":"the ports stay"}`)
	send(200, "PATCH", path, `{"host_ports":["tcp/22"]}`)
	send(403, "PATCH", path, `{"host_ports":["tcp/22-23"]}`)
	send(403, "POST", "/v1/apply", `{"operations":[{"op":"network.put","body":`+
		`{"tenant":"shop","name":"more","driver":"nat","subnets":["10.81.0.0/24"],"host_ports":["tcp/22"]}}]}`)
	developer := s.as("developer", `"role":"developer"`)
	developer(403, "POST", "/v1/revert/network/inside?tenant=shop", `{"to":`+strings.Trim(opened, `"`)+`}`)

	tooMany := strings.Repeat(`"tcp/22",`, api.HostPortsMax) + `"tcp/23"`
	for _, ports := range []string{`"22"`, `"tcp/0"`, `"tcp/65536"`, `"tcp/9-1"`, `"tcp/22:23"`, `"icmp/1"`, `"tcp/22 accept"`, tooMany} {
		if p := s.want(400, "PATCH", path, `{"host_ports":[`+ports+`]}`).problem(t); !strings.HasPrefix(p.Field, "host_ports") {
			t.Errorf("%s: got %+v", ports, p)
		}
	}
	s.want(400, "PUT", "/v1/networks/closed", `{"driver":"isolated","host_ports":["tcp/22"]}`)
}

func TestTheActivationNamesTheNATNetworks(t *testing.T) {
	t.Parallel()
	c := &fake{tb: t, f: fsm.New(), shutdown: make(chan struct{})}
	c.do(fsm.InitCluster.Entry(fsm.ClusterInit{
		ClusterID: "11111111-1111-4111-8111-111111111111", Region: "here", Version: fsm.Version6,
		Node: fsm.NodeJoin{ID: nodeID, Name: "node1", Address: "127.0.0.1:7443"},
		Key:  fsm.KeyCreate{Name: "root", Hash: httpd.HashSecret(secret), Role: api.RoleAdmin},
	}))
	c.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID, Nonce: "n", Address: "127.0.0.1:7443", ClusterVersion: fsm.Version7}))
	s := c.serve(func(config *httpd.Config) {
		config.Status = func(context.Context) (*api.ClusterStatus, error) {
			return &api.ClusterStatus{Leader: "node1", ClusterVersion: fsm.Version6,
				Members: []api.Member{{Name: "node1", Healthy: true, ClusterVersion: fsm.Version7}}}, nil
		}
	})
	if a := s.call("PUT", "/v1/networks/inside", natWith(`"tcp/22"`)); !strings.Contains(string(a.body), "upgrade activate") {
		t.Errorf("a port before the activation: got %d %s", a.status, a.body)
	}
	s.want(201, "PUT", "/v1/networks/inside", `{"driver":"nat","subnets":["10.80.0.0/24"]}`)
	s.want(201, "PUT", "/v1/networks/closed", `{"driver":"isolated"}`)
	plan := string(s.want(200, "POST", "/v1/cluster/activate?plan=true", `{"version":7}`).body)
	if !strings.Contains(plan, "host_ports_closed") || !strings.Contains(plan, "default/inside") || strings.Contains(plan, "default/closed") {
		t.Errorf("got %s", plan)
	}
}
