package httpd_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

func TestADomainIsAdoptedByATaskAndPlannedAsWhatItComesTo(t *testing.T) {
	t.Parallel()
	var refusal error
	s := newServer(t, func(c *httpd.Config) {
		c.Adoption = func(_ context.Context, args api.AdoptArgs) (api.Adoption, error) {
			vm := api.VM{Meta: api.Meta{ID: "6f1c6a53-8f0e-4b62-9e52-3f7f3f8a7a10", Name: "mail", Tenant: args.Tenant}, CPUs: 1, MemoryBytes: 64 * api.MiB,
				Disks: []api.Disk{{Name: "vda", Volume: "mail-vda"}}}
			return api.Adoption{VM: vm, Running: true, Changes: []string{"sound: the guest goes without it"},
				Volumes: []api.AdoptedVolume{{Name: "mail-vda", ID: "00000000-0000-4000-8000-0000000000aa", Pool: fsm.DefaultPool, Format: api.FormatQCOW2, SizeBytes: api.GiB}}}, refusal
		}
	})
	s.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID, Nonce: "n", Address: "127.0.0.1:7443"}))
	const path = "/v1/nodes/node1/adopt"
	var plan api.Plan
	s.want(200, "POST", path+"?plan=true", `{"domain":"mail"}`).into(t, &plan)
	kinds := map[string]bool{}
	for _, c := range plan.Changes {
		kinds[c.Kind+" "+c.Action()] = true
	}
	if len(plan.Notes) != 1 || !kinds["vm create"] || !kinds["volume create"] || !kinds["instance create"] || fsm.Tasks.Len(s.f.Read())+fsm.VMs.Len(s.f.Read()) > 0 {
		t.Fatalf("the plan is %+v", plan)
	}
	refusal = &api.Error{Code: api.CodeConflict, Message: "the domain cannot be adopted", Details: []*api.Error{api.Errorf(api.CodeConflict, "first"), api.Errorf(api.CodeConflict, "second")}}
	if p := s.want(409, "POST", path, `{"domain":"mail"}`).problem(t); !strings.Contains(p.Message, "adopted") || fsm.Tasks.Len(s.f.Read()) > 0 {
		t.Errorf("got %+v", p)
	}
	refusal = nil
	s.want(404, "POST", "/v1/nodes/absent/adopt", `{"domain":"mail"}`)
	s.want(400, "POST", path, `{"domain":""}`)
	s.want(400, "POST", path, `{"domain":"mail","networks":{"eth0":"../x"}}`)
	s.want(401, "POST", path, `{"domain":"mail"}`, "Authorization", "")

	var action, again api.Action
	s.want(200, "POST", path, `{"domain":"mail"}`, "Idempotency-Key", "one").into(t, &action)
	if action.Task == nil || action.Task.Verb != api.TaskAdopt || action.Task.Object != "node1" || !strings.Contains(string(action.Task.Args), `"name":"mail"`) {
		t.Fatalf("the task is %+v", action.Task)
	}
	refusal = api.Errorf(api.CodeConflict, "it is adopted by now")
	s.want(200, "POST", path, `{"domain":"mail"}`, "Idempotency-Key", "one").into(t, &again)
	if again.Task == nil || again.Task.Name != action.Task.Name {
		t.Errorf("repeated: %+v", again.Task)
	}
}

func TestWhatAnAdoptedGuestCannotDoYetIsToldByPlanWhyAndError(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	s.runOn("default/web")
	vm := fsm.VMs.Get(s.f.Read(), "default/web")
	report := fsm.InstanceReport{VM: vm.ID, Gen: fsm.Instances.Get(s.f.Read(), vm.ID).Gen, Node: "node1", Epoch: 1, State: api.InstanceRunning, AsAdopted: true}
	s.do(fsm.ReportInstance.Entry(report))
	for _, plan := range []string{"", "?plan=true"} {
		for path, body := range map[string]string{"migrate": "", "snapshots": `{"name":"one","memory":true}`} {
			p := s.want(409, "POST", "/v1/vms/web/"+path+plan, body)
			if text := string(p.body); !strings.Contains(text, "still runs with its original libvirt definition") || !strings.Contains(text,
				"debvisor vm restart web") {
				t.Errorf("%s%s: %s", path, plan, text)
			}
		}
	}
	s.want(200, "POST", "/v1/vms/web/snapshots?plan=true", `{"name":"one"}`)
	before := fmt.Sprintf(`{"to":%d}`, vm.Created-1)
	for _, plan := range []string{"", "?plan=true"} {
		if p := s.want(409, "POST", "/v1/revert/vm/web"+plan, before); !strings.Contains(string(p.body), "stop the running guest") {
			t.Errorf("revert%s: %s", plan, p.body)
		}
	}
	var e api.Explanation
	s.want(200, "GET", "/v1/why/vm/web", "").into(t, &e)
	told := false
	for _, f := range e.Facts {
		told = told || strings.Contains(f.Text, "live migration and memory snapshots are unavailable")
	}
	if !told {
		t.Errorf("why does not tell it: %+v", e.Facts)
	}
	report.AsAdopted = false
	s.do(fsm.ReportInstance.Entry(report))
	s.want(200, "POST", "/v1/vms/web/snapshots?plan=true", `{"name":"one","memory":true}`)
	s.want(200, "POST", "/v1/revert/vm/web?plan=true", before)
}
