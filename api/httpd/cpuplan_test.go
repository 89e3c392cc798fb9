package httpd_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestPlansWarnAboutNesting(t *testing.T) {
	t.Parallel()
	s, _ := moving(t)
	const second = "00000002-0000-4000-8000-000000000000"
	s.joined("node2", second)
	s.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: second, Nonce: "n", Address: "127.0.0.1:7444"}))
	report := func(node, vendor, extension string) {
		s.do(fsm.ReportNode.Entry(fsm.NodeReport{Node: node, Epoch: 1, Capacity: api.Capacity{CPUs: 8, MemoryBytes: 8 * api.GiB},
			Hypervisor: api.HypervisorInfo{CPUVendor: vendor, Healthy: true}, Resources: api.NodeResources{Nested: extension}}))
	}
	warns := func(want bool, word, method, path, body string) {
		t.Helper()
		var plan api.Plan
		s.want(200, method, path+"?plan=true", body).into(t, &plan)
		if strings.Contains(strings.Join(plan.Notes, "\n"), word) != want {
			t.Errorf("%s %s: want a warning %t, got %q", path, body, want, plan.Notes)
		}
	}
	report("node1", "AMD", "svm")
	for vendor, extension := range map[string]string{"AMD": "svm", "Intel": "vmx"} {
		report("node2", vendor, extension)
		warns(vendor == "Intel", "EPT", "PUT", "/v1/vms/lab", with(`"nested_virtualization":true,"cpu_model":"x86-64-v2"`))
		warns(false, "nested", "PUT", "/v1/vms/lab", with(`"nested_virtualization":true`))
		warns(true, "timers", "PUT", "/v1/vms/lab", with(`"nested_virtualization":true,"os":"windows","hardware_version":3`))
	}
}
