package cluster_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// mixed is a cluster in which node1 has QEMU 7.2, and node2 has QEMU 10.0.
type mixed struct {
	*harness.Cluster
	t    *testing.T
	conn *client.Client
}

func (m mixed) do(line string) harness.Result {
	m.t.Helper()
	return m.Must(strings.Fields(line)...)
}

// awaitNewest waits until a node is usable, and reports whether it has QEMU 10.0.
func (m mixed) awaitNewest(name string, has bool) {
	m.t.Helper()
	harness.Until(m.t, 3*time.Minute, name+" reports its machine types", func() (bool, string) {
		n, _, err := client.Resource[api.Node](m.conn, api.KindNode).Get(m.t.Context(), "", name, client.ReadOptions{})
		if err != nil {
			return false, err.Error()
		}
		usable := n.Lease == api.NodeLive && n.Hypervisor.Healthy && slices.Contains(n.MachineTypes, "pc-q35-7.2")
		return usable && slices.Contains(n.MachineTypes, "pc-q35-10.0") == has, fmt.Sprint(n.Hypervisor, n.MachineTypes)
	})
}

func (m mixed) runs(vm, node, machine string) *api.Instance {
	m.t.Helper()
	var i *api.Instance
	harness.Until(m.t, 2*time.Minute, vm+" runs on "+node+" as "+machine, func() (bool, string) {
		i = instanceOf(m.t, m.conn, vm)
		return i != nil && i.State == api.InstanceRunning && i.Owner == node && i.MachineType == machine, fmt.Sprintf("%+v", i)
	})
	return i
}

// stranded lists the VMs that health reports as unable to migrate.
func (m mixed) stranded() (names []string) {
	m.t.Helper()
	conditions, err := m.conn.Conditions(m.t.Context(), client.ConditionQuery{})
	if err != nil {
		m.t.Fatal(err)
	}
	for _, c := range conditions {
		if c.Code == api.EventVMNotMigratable && c.State == api.ConditionFailing {
			names = append(names, c.Name)
		}
	}
	return names
}

// newestIsStranded expects that node1 is cordoned. It leaves the VM newest running there.
func (m mixed) newestIsStranded() {
	m.t.Helper()
	m.do("vm create newest --memory 32MiB --disk 4MiB --machine-version 10.0")
	m.runs("newest", "node2", "pc-q35-10.0")
	m.do("node uncordon node1")
	if got := m.stranded(); !slices.Equal(got, []string{"newest"}) {
		m.t.Errorf("health reports %v as unable to migrate", got)
	}
	for _, plan := range []string{"node drain node2 --plan", "vm migrate newest --copy-storage --plan"} {
		r := m.Run(strings.Fields(plan)...)
		if !strings.Contains(r.Stdout+r.Stderr, "machine type: the VM runs with pc-q35-10.0") {
			m.t.Errorf("the plan does not name the machine type: %s", r)
		}
	}
	m.do("node cordon node2")
	m.do("vm stop newest --force")
	m.do("vm migrate newest --to node1 --copy-storage")
	m.do("vm start newest")
	m.runs("newest", "node1", "pc-q35-7.2")
	m.do("node uncordon node2")
}

func TestTwoQEMUVersionsStrandOnlyAVMThatAsksForIt(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 2})
	m := mixed{c, t, c.Client(20 * time.Second)}
	older := c.Node("node1")
	config, err := os.ReadFile(older.ConfigFile())
	if err != nil {
		t.Fatal(err)
	}
	edited := strings.Replace(string(config), "sim {\n", "sim {\n  machine_version = \"7.2\"\n", 1)
	if err := os.WriteFile(older.ConfigFile(), []byte(edited), 0o600); err != nil {
		t.Fatal(err)
	}
	older.Configure("")
	m.awaitNewest("node1", false)
	m.awaitNewest("node2", true)
	m.do("node cordon node1")
	m.do("vm create fresh --memory 32MiB")
	m.do("vm create pinned --memory 32MiB --node node2")
	m.runs("fresh", "node2", "pc-q35-7.2")
	m.runs("pinned", "node2", "pc-q35-10.0")
	for version, warns := range map[string]bool{"10.0": false, "11.1": true} {
		r := m.do("vm set fresh --plan --machine-version " + version)
		if strings.Contains(r.Stdout+r.Stderr, "no node supports") != warns {
			t.Errorf("machine version %s: %s", version, r)
		}
	}
	m.newestIsStranded()
	m.do("vm delete pinned --yes")
	m.do("node drain node2")
	m.runs("fresh", "node1", "pc-q35-7.2")
}
