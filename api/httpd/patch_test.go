package httpd_test

import (
	"context"
	"maps"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

const patchedVM = "/v1/vms/web"

func newPatchServer(t *testing.T) (*server, func() *api.VM) {
	s := newServer(t)
	s.want(201, "PUT", patchedVM, `{"cpus":1,"memory_bytes":134217728,"description":"shop","labels":{"a":"1","b":"2"}}`)
	return s, func() *api.VM { return fsm.VMs.Get(s.f.Read(), "default/web") }
}

func TestPatchChangesOnlyTheNamedFields(t *testing.T) {
	t.Parallel()
	s, stored := newPatchServer(t)
	const patch = `{"cpus":2,"description": null ,"labels":{"a":null,"c":"3"},"restart":{"attempts":2,"then":null}}`
	var plan api.Plan
	if s.want(200, "PATCH", patchedVM+"?plan=true", patch).into(t, &plan); len(plan.Changes) == 0 || stored().CPUs != 1 {
		t.Fatalf("the dry run has %d changes and left %d vCPUs", len(plan.Changes), stored().CPUs)
	}
	s.want(200, "PATCH", patchedVM, patch, "Content-Type", "application/merge-patch+json")
	vm := stored()
	if vm.CPUs != 2 || vm.MemoryBytes != 128*api.MiB || vm.Description != "" || vm.Restart.Attempts != 2 ||
		!maps.Equal(vm.Labels, map[string]string{"b": "2", "c": "3"}) {
		t.Errorf("stored %+v", vm)
	}
	s.want(200, "PATCH", "/v1/tenants/default", `{"description":"ours"}`)
}

func TestBadPatchesChangeNothing(t *testing.T) {
	t.Parallel()
	s, stored := newPatchServer(t)
	old := stored().Modified
	s.want(200, "PATCH", patchedVM, `{"cpus":2}`, "If-Match", `"`+u(old)+`"`)
	before := stored()
	for _, body := range []string{``, `null`, `[]`, `{"cpus":null}`, `{"cpus":"3"}`, `{"cpu":null}`, `{"name":"db"}`, `{"tenant":"x"}`} {
		s.want(400, "PATCH", patchedVM, body)
	}
	s.want(404, "PATCH", "/v1/vms/db", `{"cpus":1,"memory_bytes":134217728}`)
	s.want(409, "PATCH", patchedVM, `{"cpus":3}`, "If-Match", `"`+u(old)+`"`)
	s.want(409, "PATCH", patchedVM, `{"cpus":3,"modified":`+u(before.Modified+1)+`}`)
	s.want(415, "PATCH", patchedVM, `{"cpus":3}`, "Content-Type", "application/json-patch+json")
	if stored() != before {
		t.Errorf("stored %+v", stored())
	}
}

func TestPatchKeepsAConcurrentChangeAndIsAppliedOnce(t *testing.T) {
	t.Parallel()
	s, stored := newPatchServer(t)
	s.before("vm.put", fsm.PowerVM.Entry(fsm.VMPower{Tenant: "default", Name: "web", Power: api.PowerOff}))
	s.want(200, "PATCH", patchedVM, `{"cpus":2}`, "Idempotency-Key", "once")
	if vm := stored(); vm.CPUs != 2 || vm.On() {
		t.Fatalf("stored %+v", vm)
	}
	s.want(200, "PATCH", patchedVM, `{"cpus":3}`)
	s.want(200, "PATCH", patchedVM, `{"cpus":2}`, "Idempotency-Key", "once")
	s.want(422, "PATCH", patchedVM, `{"cpus":4}`, "Idempotency-Key", "once")
	if got := stored().CPUs; got != 3 {
		t.Errorf("the retry left %d vCPUs, want 3", got)
	}
	s.want(409, "PATCH", patchedVM, `{"cpus":5}`, "Idempotency-Key", "refused", "If-Match", `"1"`)
	s.want(200, "PATCH", patchedVM, `{"cpus":5}`, "Idempotency-Key", "refused")
}

func TestPatchNeedsThePermissionsToUpdateAndToRead(t *testing.T) {
	t.Parallel()
	s, _ := newPatchServer(t)
	blind := s.asRole("blind", `{"rules":[{"verbs":["update","plan"],"kinds":["vm"]}]}`)
	blind(404, "PATCH", patchedVM, `{}`)
	blind(404, "PATCH", patchedVM+"?plan=true", `{}`)
	s.asRole("creator", makes)(403, "PATCH", patchedVM, `{"cpus":2}`)
	s.asRole("editor", mends)(200, "PATCH", patchedVM, `{"cpus":2}`)
}

// overtakenFollower refuses the first entry because of a change that it applies only with the next read.
type overtakenFollower struct {
	httpd.Cluster
	refused bool
	missed  func()
}

func (f *overtakenFollower) Propose(ctx context.Context, e fsm.Entry) (fsm.Outcome, error) {
	if f.refused {
		return f.Cluster.Propose(ctx, e)
	}
	f.refused = true
	return fsm.Outcome{}, api.Errorf(api.CodeConflict, "was changed")
}

func (f *overtakenFollower) ReadIndex(ctx context.Context) (uint64, error) {
	if f.refused && f.missed != nil {
		f.missed()
		f.missed = nil
	}
	return f.Cluster.ReadIndex(ctx)
}

func TestPatchOnAFollowerWaitsForTheChangeThatOvertookIt(t *testing.T) {
	t.Parallel()
	leader, stored := newPatchServer(t)
	stop := func() { leader.do(fsm.PowerVM.Entry(fsm.VMPower{Tenant: "default", Name: "web", Power: api.PowerOff})) }
	follower := leader.serve(func(c *httpd.Config) { c.Cluster = &overtakenFollower{Cluster: c.Cluster, missed: stop} })
	if follower.want(200, "PATCH", patchedVM, `{"cpus":2}`); stored().CPUs != 2 || stored().On() {
		t.Errorf("stored %+v", stored())
	}
}
