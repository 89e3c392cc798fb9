//go:build e2e

package cluster_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// updating is a simulated cluster with three VMs on local disks.
type updating struct {
	*harness.Cluster
	t *testing.T
}

func startUpdating(t *testing.T) updating {
	t.Parallel()
	c := updating{harness.Start(t, harness.Options{}), t}
	for _, name := range []string{"a", "b", "c"} {
		c.Must("vm", "create", name, "--memory", "64MiB", "--disk", "16MiB")
	}
	return c
}

// inject creates a file that steers a simulated host, and returns the function that removes it.
func (c updating) inject(node, name string) func() {
	file := filepath.Join(c.Node(node).DataDir(), "simulated-host", name)
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		c.t.Fatal(err)
	}
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		c.t.Fatal(err)
	}
	return func() {
		if err := os.Remove(file); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c updating) decode(into any, args ...string) {
	c.t.Helper()
	if err := json.Unmarshal([]byte(c.Must(append(args, "-o", "json")...).Stdout), into); err != nil {
		c.t.Fatal(err)
	}
}

// running has the node of each running VM.
func (c updating) running() map[string]string {
	list, err := client.Resource[api.Instance](c.Client(time.Minute), api.KindInstance).List(c.t.Context(), client.ListOptions{})
	if err != nil {
		c.t.Fatal(err)
	}
	nodes := map[string]string{}
	for _, i := range list.Items {
		if i.State == api.InstanceRunning {
			nodes[i.VM] = i.Owner
		}
	}
	return nodes
}

func (c updating) node(name string) (n api.Node) {
	c.decode(&n, "node", "show", name)
	return n
}

func (c updating) order(flags ...string) (plan api.UpdatePlan) {
	c.decode(&plan, append([]string{"node", "update", "--all", "--plan"}, flags...)...)
	return plan
}

func (c updating) reaches(node, phase string) {
	c.t.Helper()
	conn := c.Client(5 * time.Second)
	harness.Until(c.t, 2*time.Minute, node+" reaches the phase "+phase, func() (bool, string) {
		status, err := conn.Updates(c.t.Context())
		if err != nil {
			return false, err.Error()
		}
		p := status.Hosts[slices.IndexFunc(status.Hosts, func(h api.HostUpdates) bool { return h.Node == node })].Progress
		if p.Error != "" {
			c.t.Fatal(p.Error)
		}
		return slices.Index(api.UpdatePhases(), p.Phase) >= slices.Index(api.UpdatePhases(), phase), status.Step
	})
}

// finished checks that each host has rebooted once, and that the VMs run where they did.
func (c updating) finished(before map[string]string) {
	c.t.Helper()
	var status api.UpdateStatus
	c.decode(&status, "node", "updates")
	for _, h := range status.Hosts {
		if s := h.Status; s.BootID != "simulated-1" || s.Pending != 0 || s.RebootReason != "" || c.node(h.Node).Unschedulable {
			c.t.Errorf("%s: %+v, %+v", h.Node, s, h.Progress)
		}
	}
	harness.Until(c.t, 30*time.Second, fmt.Sprint("the VMs are back at ", before), func() (bool, string) {
		now := c.running()
		return maps.Equal(now, before), fmt.Sprint(now, c.Run("node", "updates"))
	})
}

func TestAnUpdateSurvivesTheLeadersDeathInEachPhase(t *testing.T) {
	c := startUpdating(t)
	first := c.order().Nodes[0].Node
	c.Must("vm", "create", "pinned", "--memory", "64MiB", "--node", first)
	before := c.running()
	release := map[string]func(){}
	for _, phase := range []string{api.UpdateDownload, api.UpdateUpgrade, api.UpdateReboot, api.UpdateCheck} {
		release[phase] = c.inject(first, "hold-"+phase)
	}
	var task api.Task
	c.decode(&task, "node", "update", "--all", "--reboot", "always", "--unmovable", "shutdown", "--check", "true", "--no-wait")
	for _, phase := range api.UpdatePhases()[1:] {
		leader := c.Leader()
		c.reaches(first, phase)
		leader.Kill()
		c.Leader(c.Others(leader)...)
		leader.Start()
		c.Leader()
		if release[phase] != nil {
			release[phase]()
		}
	}
	c.Must("task", "wait", task.Name)
	c.finished(before)
}

func TestAFailedUpdateStopsAndResumes(t *testing.T) {
	c := startUpdating(t)
	before, plan := c.running(), c.order()
	if !plan.Nodes[2].Leader {
		t.Errorf("the leader is not last: %+v", plan)
	}
	second := plan.Nodes[1].Node
	command := []string{"node", "update", "--all", "--reboot", "always", "--check", "true"}
	for _, phase := range []string{api.UpdateDownload, api.UpdateUpgrade, api.UpdateReboot, api.UpdateCheck} {
		repair := c.inject(second, "fail-"+phase)
		if r := c.Run(command...); r.Status == 0 || !strings.Contains(r.Stderr, "simulated "+phase) {
			t.Fatal(r)
		}
		if c.node(second).Unschedulable != (phase != api.UpdateDownload) || c.order().Nodes[1].Pending == 0 {
			t.Fatalf("after a failed %s: %v", phase, c.Run("node", "updates"))
		}
		if r := c.Run("health", "-o", "json"); !strings.Contains(r.Stdout, "stopped in the phase "+phase) {
			t.Error(r)
		}
		repair()
	}
	c.Must(command...)
	c.finished(before)
}

func TestNoHostRebootsWhileAnotherVoterIsDown(t *testing.T) {
	c := startUpdating(t)
	before, plan := c.running(), c.order()
	first, other := plan.Nodes[0].Node, c.Node(plan.Nodes[1].Node)
	release := c.inject(first, "hold-upgrade")
	var task api.Task
	c.decode(&task, "node", "update", "--all", "--max-wait", "3s", "--no-wait")
	c.reaches(first, api.UpdateUpgrade)
	if r := c.Run("node", "update", first); r.Status == 0 {
		t.Errorf("two updates ran at once: %v", r)
	}
	other.Kill()
	release()
	if r := c.Run("task", "wait", task.Name); r.Status == 0 || !strings.Contains(r.Stderr, "quorum") {
		t.Fatal(r)
	}
	var host api.HostUpdates
	c.decode(&host, "node", "updates", first)
	if host.Status.BootID != "simulated-0" {
		t.Errorf("the host has rebooted: %+v", host.Status)
	}
	other.Start()
	harness.Until(t, time.Minute, "the voter is back", func() (bool, string) {
		problems := c.order().Problems
		return len(problems) == 0, fmt.Sprint(problems)
	})
	c.Must("node", "update", "--all")
	c.finished(before)
}

func TestAJobResumesACancelledUpdateAndKeepsACordon(t *testing.T) {
	c := startUpdating(t)
	c.Must("vm", "create", "pinned", "--memory", "64MiB", "--node", "node2")
	c.Must("node", "cordon", "node2", "--maintenance", "new fans")
	if r := c.Run("node", "update", "node2"); r.Status == 0 || !strings.Contains(r.Stderr, "default/pinned") {
		t.Fatal(r)
	}
	release := c.inject("node2", "hold-upgrade")
	var task api.Task
	c.decode(&task, "node", "update", "node2", "--unmovable", "shutdown", "--no-wait")
	c.reaches("node2", api.UpdateUpgrade)
	c.Must("task", "cancel", task.Name)
	if r := c.Run("task", "wait", task.Name); r.Status == 0 || c.running()["default/pinned"] != "" {
		t.Fatal(r, c.running())
	}
	release()
	file := filepath.Join(t.TempDir(), "job.hcl")
	const job = "job \"patch\" {\n action {\n verb = \"node.update\"\n args = { unmovable = \"shutdown\" }\n }\n}\n"
	if err := os.WriteFile(file, []byte(job), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Must("apply", "-f", file)
	c.Must("job", "run", "patch", "--wait")
	if n := c.node("node2"); n.Maintenance != "new fans" || c.running()["default/pinned"] != "node2" {
		t.Errorf("maintenance %q, VMs %v", n.Maintenance, c.running())
	}
	c.Must("node", "uncordon", "node2")
	c.finished(c.running())
}

func TestTwoHostsAndAWitnessAreUpdatedWithTheirStandby(t *testing.T) {
	t.Parallel()
	c := updating{harness.Start(t, harness.Options{Nodes: 2}), t}
	if r := c.Run("node", "update", "--all"); r.Status == 0 || !strings.Contains(r.Stderr, "witness") {
		t.Fatal(r)
	}
	witness := c.Add("witness", harness.FreeAddress(t))
	c.Must(append([]string{"join", token(t, c.Cluster) + "@" + c.Nodes[0].Address}, place(witness)...)...)
	witness.Start("--witness")
	c.Must("vm", "create", "db", "--memory", "64MiB", "--disk", "16MiB")
	c.Must("vm", "set", "db", "--standby-rpo", "12h")
	c.Must("standby", "sync", "db")
	harness.Until(t, time.Minute, "three nodes vote", func() (bool, string) {
		problems := c.order().Problems
		return len(problems) == 0, fmt.Sprint(problems)
	})
	before := c.running()
	hosts := slices.DeleteFunc(c.order().Nodes, func(n api.NodeUpdatePlan) bool { return n.Node == witness.Name })
	repair := c.inject(hosts[0].Node, "fail-upgrade") // it stays cordoned, so the VM has no target until the update resumes
	if r := c.Run("node", "update", "--all"); r.Status == 0 {
		t.Fatal(r)
	}
	repair()
	c.Must("node", "update", "--all", "--max-wait", "45s")
	hasText(t, c.Must("why", "node/node1").Stdout, "began the phase reboot")
	c.finished(before)
	hasText(t, c.Must("standby", "list", "-o", "json").Stdout, `"state": "ready"`)
}

func TestAPanicInAServiceFailsAConditionAndSparesTheAgent(t *testing.T) {
	c := startUpdating(t)
	pid := c.Node("node2").PID()
	repair := c.inject("node2", "panic-"+api.UpdateDownload)
	c.Must("node", "update", "node2", "--no-wait")
	harness.Until(t, time.Minute, "the condition fails", func() (bool, string) {
		conditions, err := c.Client(time.Minute).Conditions(t.Context(), client.ConditionQuery{})
		return slices.ContainsFunc(conditions, func(c api.Condition) bool {
			return c.Code == api.EventServicePanicked && c.Name == "node2" && c.State == api.ConditionFailing
		}), fmt.Sprint(conditions, err)
	})
	repair()
	c.reaches("node2", api.UpdateDone)
	if c.Node("node2").PID() != pid || len(c.running()) != 3 {
		t.Errorf("the agent restarted, or VMs stopped: %v", c.running())
	}
}

func TestANodeRebootsWithoutAnUpdate(t *testing.T) {
	c := startUpdating(t)
	c.Must("vm", "create", "pinned", "--memory", "64MiB", "--node", "node2")
	before := c.running()
	if r := c.Run("node", "reboot", "node2"); r.Status == 0 || !strings.Contains(r.Stderr, "pinned") {
		t.Fatal(r)
	}
	c.Must("node", "reboot", "node2", "--unmovable", "shutdown")
	var status api.UpdateStatus
	c.decode(&status, "node", "updates")
	for _, h := range status.Hosts {
		if rebooted := h.Status.BootID == "simulated-1"; rebooted != (h.Node == "node2") || h.Status.Pending == 0 {
			t.Errorf("%s: %+v", h.Node, h.Status)
		}
	}
	if now := c.running(); !maps.Equal(now, before) {
		t.Errorf("the VMs ran at %v, and run at %v", before, now)
	}
}

func TestAnUpgradeOfDebvisorStopsResumesAndSurvivesItsAgents(t *testing.T) {
	c := startUpdating(t)
	before, plan := c.running(), c.order()
	first, second := plan.Nodes[0].Node, plan.Nodes[1].Node
	repair := c.inject(second, "no-repository")
	hasText(t, c.Must("upgrade", "refresh").Stdout, "no apt repository")
	if r := c.Run("upgrade", "start"); r.Status == 0 || !strings.Contains(r.Stderr, "no apt repository") {
		t.Fatal(r)
	}
	repair()
	c.Must("upgrade", "refresh")
	repair = c.inject(first, "fail-upgrade")
	if r := c.Run("upgrade", "start"); r.Status == 0 || !c.node(first).Unschedulable {
		t.Fatal(r)
	}
	repair()

	release := c.inject(first, "hold-upgrade")
	var task api.Task
	c.decode(&task, "upgrade", "start", "--no-wait")
	c.reaches(first, api.UpdateUpgrade)
	for _, node := range []*harness.Node{c.Node(first), c.Leader()} {
		node.Kill()
		node.Start()
		c.Leader()
	}
	release()
	c.Must("task", "wait", task.Name)
	var status api.UpdateStatus
	c.decode(&status, "node", "updates")
	for _, h := range status.Hosts {
		if s := h.Status; !s.Release.Current() || s.Pending == 0 || s.BootID != "simulated-0" || c.node(h.Node).Unschedulable {
			t.Errorf("%s: %+v", h.Node, s)
		}
	}
	if now := c.running(); !maps.Equal(now, before) {
		t.Errorf("the VMs ran at %v, and run at %v", before, now)
	}
}
