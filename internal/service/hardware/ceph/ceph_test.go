package ceph_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/hardware/ceph"
)

// answers has the output or the error of each command.
type answers map[string]any

func (a answers) run(_ context.Context, _ *api.Pool, args ...string) ([]byte, error) {
	command := strings.TrimSuffix(strings.Join(args, " "), " --format json")
	switch answer := a[command].(type) {
	case string:
		return []byte(answer), nil
	case error:
		return nil, answer
	}
	return nil, fmt.Errorf("unexpected command %s", command)
}

func osds(firstUp, secondUp int) string {
	return fmt.Sprintf(`{"osds":[{"osd":0,"up":%d,"in":1,"public_addr":"10.0.0.1:6801/77"},
		{"osd":1,"up":%d,"in":1,"public_addr":"10.0.0.11:6801/78"},{"osd":2,"up":0,"in":0,"public_addr":"(unrecognized address family 0)/0"}]}`,
		firstUp, secondUp)
}

func placementGroups(state string) string {
	return `{"pgmap":{"pgs_by_state":[{"state_name":"active+clean+scrubbing"},{"state_name":"` + state + `"}]}}`
}

func pool(name, user string) *api.Pool {
	return &api.Pool{RBD: &api.RBDPool{CephPool: name, User: user}}
}

func TestAHostMayStopOnlyIfCephAgreesOrHasNoDaemonThere(t *testing.T) {
	unsafe := api.Errorf(api.CodeConflict, "unsafe")
	silent := api.Errorf(api.CodeUnavailable, "not responding")
	singleHost := answers{"osd dump": `{"osds":[{"osd":0,"up":1,"in":1,"public_addr":"10.0.0.1:6801/77"}]}`, "osd ok-to-stop 0": unsafe,
		"mon dump": `{"quorum":[0],"mons":[{"rank":0,"name":"a","public_addr":"10.0.0.1:6789/0"}]}`}
	for name, c := range map[string]struct {
		changes                       answers
		elsewhere, alone, isPermanent bool
		obstacle, problems            string
	}{
		"healthy":        {},
		"recovering":     {changes: answers{"osd ok-to-stop 0": unsafe, "status": placementGroups("active+degraded")}, obstacle: "unsafe"},
		"another is off": {changes: answers{"osd ok-to-stop 0": unsafe, "osd dump": osds(1, 0)}, obstacle: "down: osd.1"},
		"its own is off": {changes: answers{"osd ok-to-stop 0": unsafe, "osd dump": osds(0, 1)}, problems: "ceph osd.0"},
		"two monitors":   {changes: answers{"mon ok-to-stop a": unsafe}, obstacle: "mon ok-to-stop a", isPermanent: true},
		"no manager":     {changes: answers{"osd ok-to-stop 0": silent}, obstacle: "not responding"},
		"denied": {changes: answers{"osd ok-to-stop 0": api.Errorf(api.CodeForbidden, "denied")},
			obstacle: `client.dv mon 'profile rbd' osd 'profile rbd pool=vms, profile rbd pool=slow' mgr`},
		"hung":                       {changes: answers{"osd dump": silent}, obstacle: "not responding", problems: "ceph"},
		"unknown output":             {changes: answers{"mon dump": "{}"}, obstacle: "no monitor", problems: "ceph"},
		"hung elsewhere":             {changes: answers{"osd dump": silent}, elsewhere: true},
		"recovering elsewhere":       {changes: answers{"osd ok-to-stop 0": unsafe}, elsewhere: true},
		"the only node is all of it": {changes: singleHost, alone: true},
		"other nodes need it":        {changes: singleHost, obstacle: "unsafe", isPermanent: true},
		"the only node is a part":    {changes: answers{"osd ok-to-stop 0": unsafe}, alone: true, obstacle: "unsafe", isPermanent: true},
	} {
		t.Run(name, func(t *testing.T) {
			all := answers{"osd dump": osds(1, 1), "status": placementGroups("active+clean"), "osd ok-to-stop 0": "", "mon ok-to-stop a": "",
				"mon dump": `{"quorum":[0,1],"mons":[{"rank":0,"name":"a","public_addr":"[fd00::1]:6789/0"},
					{"rank":1,"name":"b","public_addr":"[fd00::2]:6789/0"}]}`}
			maps.Copy(all, c.changes)
			own := []net.Addr{&net.IPNet{IP: net.ParseIP("10.0.0.1")}, &net.IPNet{IP: net.ParseIP("fd00::1")}}
			root := fstest.MapFS{"var/lib/ceph/osd/ceph-0/whoami": {}}
			if c.elsewhere {
				own = []net.Addr{&net.IPNet{IP: net.ParseIP("10.0.0.9")}}
				root = fstest.MapFS{"var/lib/ceph/crash/posted": {}}
			}
			host := ceph.Host{Run: all.run, Root: root, Addresses: func() ([]net.Addr, error) { return own, nil }}
			got := host.Verdict(t.Context(), []*api.Pool{pool("vms", "dv"), pool("theirs", "other"), pool("slow", "dv")}, c.alone)
			problems := strings.Join(slices.Sorted(maps.Keys(got.Problems)), ",")
			if (got.Obstacle == "") != (c.obstacle == "") || !strings.Contains(got.Obstacle, c.obstacle) ||
				got.Permanent != c.isPermanent || problems != c.problems {
				t.Errorf("got %+v", got)
			}
		})
	}
}

func TestHealthQuotesCephAndIsNeverGuessed(t *testing.T) {
	host := ceph.Host{Run: answers{"health": `{"status":"HEALTH_WARN","checks":{
		"OSD_DOWN":{"summary":{"message":"1 osds down"},"muted":false},"RECENT_CRASH":{"summary":{"message":"a crash"},"muted":true}}}`}.run}
	if got := host.Health(t.Context(), pool("vms", "dv")); got.Status != "HEALTH_WARN" || got.Details != "1 osds down" {
		t.Errorf("got %+v", got)
	}
	for _, answer := range []any{"HEALTH_OK", "{}", api.Errorf(api.CodeUnavailable, "not responding")} {
		host.Run = answers{"health": answer}.run
		if got := host.Health(t.Context(), pool("vms", "dv")); got.Status != "" {
			t.Errorf("%v: got %+v", answer, got)
		}
	}
}
