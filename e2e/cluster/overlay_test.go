//go:build e2e

package cluster_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestPlansWarnOfSeparatedVMs(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	warns := func(command string, split, nat bool) {
		t.Helper()
		r := c.Must(strings.Fields(command)...)
		text := strings.Join(strings.Fields(r.Stdout+r.Stderr), " ")
		if strings.Contains(text, "--span cluster") != split || strings.Contains(text, "through NAT") != nat {
			t.Errorf("want a warning of a split: %t, of NAT: %t\n%v", split, nat, r)
		}
	}
	c.Must("network", "create", "inside", "--driver", "nat", "--subnet", "10.80.0.0/24", "--span", "node")
	c.Must("node", "cordon", "node2")
	c.Must("node", "cordon", "node3")
	for _, name := range []string{"a", "b", "c"} {
		warns("vm create "+name+" --memory 16GiB --network inside --wait", false, false)
	}
	c.Must("node", "uncordon", "node2")
	c.Must("node", "uncordon", "node3")
	c.Must("network", "check", "inside")
	warns("vm create d --memory 1GiB --network inside --plan", true, false)
	for _, move := range []string{"node drain node1 --plan", "balance", "balance --run --plan", "vm migrate a --plan", "vm migrate a"} {
		warns(move, true, true)
	}
	c.Wants(1, "network", "check", "inside")
	warns("network set inside --description unrelated", false, false)
	warns("network set inside --span cluster", false, false)
	warns("vm migrate b --plan", false, true)
	warns("network set inside --span node", true, false)
}

// awaitCheck returns the check of a network once it has the state.
func awaitCheck(t *testing.T, c *harness.Cluster, name, state string) (result api.NetworkCheck) {
	t.Helper()
	harness.Until(t, time.Minute, "network "+name+" is "+state, func() (bool, string) {
		r := c.Run("network", "check", name, "-o", "json")
		err := json.NewDecoder(strings.NewReader(r.Stdout)).Decode(&result)
		return err == nil && result.State == state && (r.Status == 0) == (state == api.ConditionOK), r.String()
	})
	return result
}

func TestSimulatedOverlay(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Args: []string{"--default-network"}})
	if got := awaitCheck(t, c, "default", api.ConditionOK); got.MTU != 1450 || len(got.Paths) != 3 {
		t.Errorf("the default network: %+v", got)
	}
	file := filepath.Join(t.TempDir(), "networks.hcl")
	const body = " {\n  driver = \"isolated\"\n  span = \"cluster\"\n}\n"
	if err := os.WriteFile(file, []byte(`network "a"`+body+`network "b"`+body), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Must("apply", "-f", file)
	vni := awaitCheck(t, c, "a", api.ConditionOK).VNI
	c.Must("network", "set", "a", "--mtu", "1500")
	awaitCheck(t, c, "a", api.ConditionFailing)
	if r := c.Wants(1, "doctor", "--client", "-o", "json"); !strings.Contains(r.Stdout, "node1 and node2") {
		t.Errorf("doctor names no pair:\n%v", r)
	}
	harness.Until(t, time.Minute, "the condition fails", func() (bool, string) {
		r := c.Run("health", "-o", "json")
		return strings.Contains(r.Stdout, "are lost"), r.String()
	})
	for _, command := range []string{"network list -o json", "network show a -o json"} {
		if r := c.Must(strings.Fields(command)...); strings.Count(r.Stdout, "are lost") != 1 {
			t.Errorf("want the broken path of one network:\n%v", r)
		}
	}
	c.Must("apply", "-f", file)
	if awaitCheck(t, c, "a", api.ConditionOK).VNI != vni || awaitCheck(t, c, "b", api.ConditionOK).VNI == vni {
		t.Error("a VNI changed, or is shared")
	}
	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	awaitCheck(t, c, "a", api.ConditionUnknown)
}
