package planner_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/place"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/fsm/fsmtest"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/balance/planner"
)

const (
	day        = 24 * time.Hour
	nodeCPUs   = 100 // so that a busy CPU is one percent
	nodeMemory = 100 * api.GiB
)

// world is a real state machine with invented metrics, in which every migration succeeds at once.
type world struct {
	*testing.T
	machine *fsmtest.Machine
	planner *planner.Planner
	now     time.Time
	busy    map[string]func() float64 // CPUs, by the ID of the VM
	stale   string                    // node without metrics
	moves   []move
	report  service.BalanceReport
}

type move struct {
	vm string
	api.AutomaticMove
}

func uuid(n int) string { return fmt.Sprintf("%08d-0000-4000-8000-000000000000", n) }

// newWorld has the nodes n1, n2 and so on.
func newWorld(t *testing.T, nodes int) *world {
	w := &world{T: t, machine: fsmtest.NewMachine(), planner: planner.New(picture),
		now: time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC), busy: map[string]func() float64{}}
	hash := fmt.Sprintf("%064d", 0)
	w.do(fsm.InitCluster.Entry(fsm.ClusterInit{ClusterID: uuid(0), Region: "here", Version: fsm.VersionMax,
		Node: fsm.NodeJoin{ID: uuid(1), Name: "n1", Address: "n1:1"},
		Key:  fsm.KeyCreate{Name: "root", Hash: hash, Role: api.RoleAdmin}}))
	w.register("n1", api.HostClassB)
	for n := 2; n <= nodes; n++ {
		name := fmt.Sprint("n", n)
		w.do(fsm.CreateToken.Entry(fsm.TokenCreate{Name: name, Hash: hash, Expires: w.now.Add(time.Minute)}))
		w.do(fsm.JoinNode.Entry(fsm.NodeJoin{ID: uuid(n), Name: name, Address: name + ":1", TokenHash: hash}))
		w.register(name, api.HostClassB)
	}
	w.configure(func(c *api.Config) { c.Balance = api.BalanceAuto })
	return w
}

func (w *world) register(name, class string) {
	n := fsm.Nodes.Get(w.view(), name)
	w.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: n.ID, PrevEpoch: n.Epoch, Address: n.Address,
		ClusterVersion: fsm.VersionMax, HostClass: class}))
	w.do(fsm.ReportNode.Entry(fsm.NodeReport{Node: name, Epoch: n.Epoch + 1,
		Hypervisor: api.HypervisorInfo{Driver: "sim", Healthy: true},
		Capacity:   api.Capacity{CPUs: nodeCPUs, MemoryBytes: nodeMemory}}))
}

func picture(view *fsm.View) planner.Placement {
	in := place.Input{Config: fsm.Settings(view), Nodes: slices.Collect(fsm.Nodes.All(view)), Guards: map[string]string{}}
	for i := range fsm.Instances.All(view) {
		in.VMs = append(in.VMs, place.Placed{VM: fsm.VMs.Get(view, i.VM), Node: i.Owner})
		in.Guards[i.Name] = i.Guard
	}
	return place.New(in)
}

func (w *world) view() *fsm.View { return w.machine.FSM.Read() }

func (w *world) do(e fsm.Entry) {
	w.Helper()
	e.Time = w.now
	e.By = "key:root"
	out, _, err := w.machine.Append(e)
	if err != nil || out.Err != nil {
		w.Fatalf("%s: %v, %v", e.Op, err, out.Err)
	}
}

func (w *world) must(e fsm.Entry, err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
	w.do(e)
}

func (w *world) configure(change func(*api.Config)) {
	config := *fsm.Configs.Get(w.view(), api.ConfigName)
	change(&config)
	w.must(fsm.Configs.Put(&config))
}

func steady(cpus float64) func() float64 { return func() float64 { return cpus } }

func (w *world) start(node string, busy func() float64, vm api.VM) (id string) {
	vm.ID = uuid(100 + len(w.busy))
	vm.Name = fmt.Sprint("vm", len(w.busy))
	vm.Tenant = api.DefaultTenant
	vm.CPUs = 1
	vm.MemoryBytes = max(vm.MemoryBytes, api.GiB)
	w.busy[vm.ID] = busy
	w.must(fsm.VMs.Put(&vm))
	epoch := fsm.Nodes.Get(w.view(), node).Epoch
	w.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: vm.ID, Node: node, Epoch: epoch}))
	gen := fsm.Instances.Get(w.view(), vm.ID).Gen
	w.do(fsm.ReportInstance.Entry(fsm.InstanceReport{VM: vm.ID, Gen: gen, Node: node, Epoch: epoch, State: api.InstanceRunning}))
	return vm.ID
}

func pinned(node string) api.VM { return api.VM{Placement: api.Placement{Node: node}} }

// measure reports all memory of a VM as used.
func (w *world) measure() map[string]planner.Reading {
	view := w.view()
	readings := map[string]planner.Reading{}
	for _, name := range planner.Nodes(view) {
		r := planner.Reading{Node: &api.NodeStats{CPUs: nodeCPUs, MemoryBytes: nodeMemory}}
		for i := range fsm.Instances.By(view, "owner", name) {
			used := api.VMUsage{CPUPercent: 100 * w.busy[i.Name](), MemoryRSSBytes: fsm.VMs.Get(view, i.VM).MemoryBytes}
			r.VMs = append(r.VMs, api.VMStats{ID: i.Name, Now: used})
			r.Node.Now.CPUPercent += used.CPUPercent / nodeCPUs
			r.Node.Now.MemoryUsedBytes += used.MemoryRSSBytes
		}
		readings[name] = r
	}
	delete(readings, w.stale)
	return readings
}

// pass returns for how many minutes a node was above 85% CPU usage.
func (w *world) pass(span time.Duration) (overloaded int) {
	for range span / time.Minute {
		readings := w.measure()
		for _, r := range readings {
			if r.Node.Now.CPUPercent > 85 {
				overloaded++
			}
		}
		next, report := w.planner.Step(w.view(), w.now, readings)
		w.report = report
		if next != nil {
			w.migrate(*next)
		}
		w.now = w.now.Add(time.Minute)
	}
	return overloaded
}

func (w *world) migrate(m fsm.BalanceMove) {
	w.do(fsm.BalanceInstance.Entry(m))
	i := fsm.Instances.Get(w.view(), m.VM)
	to := fsm.Nodes.Get(w.view(), m.Args.Node)
	w.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: m.Task, Node: i.Owner, Epoch: i.OwnerEpoch}))
	w.do(fsm.BeginMigration.Entry(fsm.MigrationBegin{VM: m.VM, Gen: i.Gen, Node: i.Owner, Epoch: i.OwnerEpoch,
		To: to.Name, ToEpoch: to.Epoch, Task: m.Task}))
	w.do(fsm.CommitMigration.Entry(fsm.MigrationCommit{VM: m.VM, Gen: i.Gen, Node: i.Owner, Epoch: i.OwnerEpoch,
		To: to.Name, ToEpoch: to.Epoch}))
	w.moves = append(w.moves, move{i.VM, *i.Balanced})
}

func (w *world) expect(span time.Duration, moves int) {
	w.Helper()
	w.pass(span)
	if len(w.moves) != moves {
		w.Fatalf("got %+v, want %d moves; balancing %s", w.moves, moves, w.report.Summary)
	}
}
