package httpd_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestPlansWarnOfHAThatCannotWork(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	const path, disk = "/v1/vms/web?tenant=shop", `"disks":[{"name":"root","size_bytes":1073741824}]`
	mentions(t, s.want(200, "PUT", path+"&plan=true", with(`"ha":"lease",`+disk)), "local pool local", "no second node")
	s.joined("node2", "00000002-0000-4000-8000-000000000002")
	mentions(t, s.want(200, "PUT", path+"&plan=true", with(`"ha":"lease"`)), "lose quorum")
	s.joined("node3", "00000003-0000-4000-8000-000000000003")
	mentions(t, s.want(200, "PUT", path+"&plan=true", with(`"ha":"lease","placement":{"node":"node1"}`)), "no watchdog", "pinned to node")
	mentions(t, s.want(200, "PUT", path+"&plan=true", with(`"ha":"storage"`)), "can fence")

	var vm api.VM
	s.want(201, "PUT", path, with(`"ha":"none"`)).into(t, &vm)
	s.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: vm.ID, Node: "node1", Epoch: 1}))
	edit := func(query, fields string) answer {
		return s.want(200, "PUT", path+query, with(fields), "If-Match", s.tagOf(path))
	}
	mentions(t, edit("&plan=true", `"ha":"lease"`), "no watchdog")
	mentions(t, edit("&plan=true", `"ha":"storage"`), "debvisor vm restart web --tenant shop")
	edit("", `"ha":"lease"`)
	mentions(t, edit("&plan=true", `"ha":"lease",`+disk), "local pool local")
	if plan := edit("&plan=true", `"ha":"lease","description":"other"`); strings.Contains(string(plan.body), api.PlanWarning) {
		t.Errorf("an unrelated edit repeats the warnings: %s", plan.body)
	}
}
