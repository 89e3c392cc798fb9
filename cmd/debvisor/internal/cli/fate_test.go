package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// TestWhoConfirmsThatAMachineIsOffIsToldWhatFollows: those VMs run twice if it is on.
func TestWhoConfirmsThatAMachineIsOffIsToldWhatFollows(t *testing.T) {
	t.Parallel()
	starts := api.Fate{VM: "default/web", From: "node1", To: "node2", Survives: true}
	stays := api.Fate{VM: "default/bound", From: "node1", Reason: "its disk lies there"}
	for name, tt := range map[string]struct {
		fates any
		want  string
	}{
		"one starts":     {list(stays, starts), "run twice if the node is still on: default/web\n"},
		"none does":      {list(stays), "no VMs on this node would restart on other nodes\n"},
		"nobody can say": {api.Errorf(api.CodeForbidden, "may not list VMs"), "may not list VMs"},
	} {
		f := newFakeCluster(t, map[string]any{"GET /v1/nodes/node1": api.Node{Meta: meta("node1", ""), Epoch: 3}, "GET /v1/fates": tt.fates})
		env := map[string]string{"DEBVISOR_KEY": "dvk_test_secret", "DEBVISOR_ADDR": f.URL, "DEBVISOR_CACERT": f.caFile}
		var out, asked bytes.Buffer
		a := newApp(strings.NewReader("n\n"), &out, &asked, func(name string) string { return env[name] })
		a.asking = true
		status := run(t.Context(), a, []string{"node", "confirm-off", "node1"})
		if got := asked.String(); status != statusConflict || !strings.Contains(got, tt.want) || !strings.Contains(got,
			"really powered off? [y/N]") {
			t.Errorf("%s: status %d, asked %q, want %q", name, status, got, tt.want)
		}
	}
}

// TestWhoCreatesAVMIsToldThatItWouldStayDown, if it is to survive its host.
func TestWhoCreatesAVMIsToldThatItWouldStayDown(t *testing.T) {
	t.Parallel()
	const why = "no other node has room"
	for ha, want := range map[string]bool{api.HALease: true, api.HAStorage: true, api.HANone: false, "": false} {
		web := api.VM{Meta: meta("web", "default"), CPUs: 1, MemoryBytes: api.GiB, HA: ha}
		i := api.Instance{Meta: api.Meta{Name: web.ID}, VM: "default/web", Owner: "node1", State: api.InstanceRunning, Guard: ha}
		f := newFakeCluster(t, map[string]any{
			"PUT /v1/vms/web": web, "GET /v1/vms/web": web, "GET /v1/instances": list(i), "GET /v1/instances/" + web.ID: i,
			"GET /v1/fates": list(api.Fate{VM: "default/web", From: "node1", Reason: why}),
		})
		got := f.command(t, "vm", "create", "web", "--ha", ha)
		if got.status != statusDone || strings.Contains(got.err, why) != want {
			t.Errorf("ha %q: status %d, it says %q", ha, got.status, got.err)
		}
	}
}
