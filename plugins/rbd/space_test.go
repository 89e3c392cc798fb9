package rbd

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// golden is what "ceph df detail --format json" of Ceph 16 says, without what is
// not read.
const golden = `{"stats":{"total_bytes":3221225472,"total_avail_bytes":3200000000},"pools":[
 {"name":"device_health_metrics","id":1,"stats":{"stored":0,"objects":0,"max_avail":1000000}},
 {"name":"vms","id":2,"stats":{"stored":300,"stored_raw":900,"objects":4,"bytes_used":900,"percent_used":0.1,"max_avail":700,"quota_objects":0,"quota_bytes":0}},
 {"name":"capped","id":3,"stats":{"stored":300,"max_avail":700,"quota_bytes":400}},
 {"name":"over","id":4,"stats":{"stored":500,"max_avail":700,"quota_bytes":400}}]}`

func TestSpaceIsThatOfThePoolWithinItsQuota(t *testing.T) {
	for name, want := range map[string]measure{"vms": {total: 1000, free: 700}, "capped": {total: 400, free: 100}, "over": {total: 400, free: 0}} {
		if got, err := readSpace([]byte(golden), name); err != nil || got != want {
			t.Errorf("%s has %+v, %v; want %+v", name, got, err, want)
		}
	}
	if _, err := readSpace([]byte(golden), "absent"); api.CodeOf(err) != api.CodeUnavailable {
		t.Errorf("a pool that Ceph does not tell of: %v", err)
	}
	if _, err := readSpace([]byte("no json"), "vms"); err == nil {
		t.Error("no JSON was read")
	}
}

func TestStatusesOfProgramsBecomeErrorsForPeople(t *testing.T) {
	p := &pool{PoolSpec: plugins.PoolSpec{Name: "ceph", RBD: &api.RBDPool{CephPool: "vms"}}, in: "vms", access: plugins.CephAccess{Monitors: "10.0.0.1:3300", User: "u"}}
	for _, c := range []struct {
		exit int
		text string
		want api.Code
	}{
		{2, "rbd: error opening image volume-x: (2) No such file or directory", api.CodeNotFound},
		{2, "rbd: error opening pool 'vms': (2) No such file or directory", api.CodeUnavailable},
		{17, "rbd: rename error: (17) File exists", api.CodeConflict},
		{16, "rbd: error: image still has watchers", api.CodeConflict},
		{28, "rbd: create error: (28) No space left on device", api.CodeLimit},
		{1, "rbd: couldn't connect to the cluster!", api.CodeUnavailable},
		{1, "[errno 13] RADOS permission denied (error connecting to the cluster)", api.CodeUnavailable},
		{110, "timed out", api.CodeUnavailable},
		{-1, "", api.CodeUnavailable},
	} {
		err := p.explain(&plugins.ProgramError{Program: "rbd", Exit: c.exit, Text: c.text})
		e := api.AsError(err)
		if api.CodeOf(err) != c.want || c.want != api.CodeNotFound && c.want != api.CodeConflict && e.Next == "" {
			t.Errorf("status %d, %q: got %v, want %s", c.exit, c.text, err, c.want)
		}
		if strings.Contains(e.Error(), "\n") {
			t.Errorf("%q has several lines", e.Error())
		}
	}
}

func TestMonitorsWithoutAQuorumAreNotMistakenForADenial(t *testing.T) {
	p := &pool{PoolSpec: plugins.PoolSpec{Name: "ceph"}, access: plugins.CephAccess{Monitors: "10.0.0.1:3300", User: "u"}}
	const text = "monclient(hunting): authenticate timed out after 8\n[errno 110] RADOS timed out (error connecting to the cluster)"
	err := p.explain(&plugins.ProgramError{Program: "ceph", Exit: 1, Text: text})
	if !strings.Contains(api.AsError(err).Next, "ceph -s") {
		t.Errorf("got %v", err)
	}
}
