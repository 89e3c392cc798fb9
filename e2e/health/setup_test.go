package health_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/vm/vmdefaults"
)

// missing returns the zero value if a step of the setup is done.
func (w *world) missing(code string) api.Condition {
	all := get[[]api.Condition](w, "/v1/conditions")
	if at := slices.IndexFunc(all, func(c api.Condition) bool { return c.Code == code && c.NotSetUp }); at >= 0 {
		return all[at]
	}
	return api.Condition{}
}

func TestEachFirstStepIsListedUntilItIsDone(t *testing.T) {
	t.Parallel()
	post := func(path, body string) func(*world) {
		return func(w *world) { w.call("root", http.MethodPost, path, body) }
	}
	withPassword := func(w *world) { w.do(fsm.SetPassword.Entry(fsm.PasswordSet{User: "ada", Hash: "x"})) }
	withHA := func(w *world) { w.editWeb(func(vm *api.VM) { vm.HA = api.HALease }) }
	for code, steps := range map[string][]func(*world){
		api.NotSetUpAccount:  {post("/v1/users", `{"name": "ada", "roles": ["admin"]}`), withPassword},
		api.NotSetUpNetwork:  {post("/v1/networks", `{"name": "lan", "driver": "bridge", "bridge": "br0"}`)},
		api.NotSetUpStorage:  {post("/v1/pools", `{"name": "nas", "driver": "dir", "path": "/mnt/nas", "shared": true}`)},
		api.NotSetUpFailover: {rebootNode2(api.HostClassB), withHA},
	} {
		w := newWorld(t)
		for i, step := range steps {
			if w.missing(code).Advice.Command == "" {
				t.Errorf("%s has no advice before step %d", code, i+1)
			}
			step(w)
		}
		if c := w.missing(code); c.NotSetUp {
			t.Errorf("after all steps: %+v", c)
		}
	}
}

func TestFailoverAsksForNodesThenForWatchdogsThenForAVM(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	expect := func(command string) {
		t.Helper()
		if c := w.missing(api.NotSetUpFailover); !strings.Contains(c.Advice.Command, command) {
			t.Errorf("got %+v, want the advice %q", c, command)
		}
	}
	expect("cluster setup-ha")
	rebootNode2(api.HostClassB)(w)
	expect("--ha lease")
	w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node3", Epoch: w.epoch("node3")}))
	w.do(fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "node3", Force: true}))
	expect("node token")
}

func TestHotplugIsProposedOnlyWhereTheGuestCanUseIt(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, node := range []string{"node1", "node2", "node3"} {
		w.reportNode(node, func(r *fsm.NodeReport) { r.Capacity = api.Capacity{CPUs: 6, MemoryBytes: 32 * api.GiB} })
	}
	for query, want := range map[string]vmdefaults.Hotplug{
		"image=debian-13": {CPUsMax: 4, MemoryMax: 4 * api.GiB, Supported: true},
		"image=debian-13&cpus=2&memory_bytes=17179869184": {CPUsMax: 6, MemoryMax: 32 * api.GiB, Supported: true},
		"image=debian-13&cpus=8&memory_bytes=68719476736": {},
		"image=debian-13&hypervisor=xen":                  {},
		"iso=true":                                        {CPUsMax: 4, MemoryMax: 8 * api.GiB},
		"os=windows":                                      {},
	} {
		if got := get[vmdefaults.VMDefaults](w, vmdefaults.Path+"?"+query).Hotplug; got != want {
			t.Errorf("%s: got %+v, want %+v", query, got, want)
		}
	}
}
