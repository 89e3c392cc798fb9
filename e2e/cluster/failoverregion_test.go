//go:build e2e

package cluster_test

import (
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/plugins/sim"
)

// dcRegion is a simulated cluster with a region's name.
type dcRegion struct {
	*harness.Cluster
	t    *testing.T
	name string
	conn *client.Client
}

func startDC(t *testing.T, name string, nodes int) *dcRegion {
	c := harness.Start(t, harness.Options{Nodes: nodes, Args: []string{"--region", name}})
	return &dcRegion{c, t, name, c.Client(20 * time.Second)}
}

func pairDCs(t *testing.T, a, b *harness.Cluster) {
	var invite struct{ Token string }
	decode(t, b.Must("region", "invite", "--allow", "view,replicate,operate", "-o", "json"), &invite)
	a.Must("region", "add", "--token", invite.Token, "--allow", "view,replicate,operate")
}

// disk is the file of a volume on whichever node has it.
func (r *dcRegion) disk(volume string) string {
	r.t.Helper()
	var v api.Volume
	decode(r.t, r.Must("volume", "show", volume, "-o", "json"), &v)
	files, _ := filepath.Glob(filepath.Join(r.Dir, "node*", "data", "pools", "*", "volumes", v.ID+".*2"))
	if len(files) != 1 {
		r.t.Fatalf("volume %s of %s has the files %v", volume, r.name, files)
	}
	return files[0]
}

func (r *dcRegion) write(volume, text string) {
	r.t.Helper()
	if err := sim.WriteVolume(r.disk(volume), text); err != nil {
		r.t.Fatal(err)
	}
}

func (r *dcRegion) holds(volume, text string) {
	r.t.Helper()
	if got, err := sim.ReadVolume(r.disk(volume)); err != nil || got != text {
		r.t.Fatalf("volume %s of %s holds %q (%v), want %q", volume, r.name, got, err, text)
	}
}

func (r *dcRegion) replication(plan string) *api.Replication {
	rep, _, err := client.Resource[api.Replication](r.conn, api.KindReplication).Get(r.t.Context(), api.DefaultTenant, plan,
		client.ReadOptions{})
	if err != nil {
		return &api.Replication{}
	}
	return rep
}

func (r *dcRegion) run(plan string) *api.Failover {
	run, _, err := client.Resource[api.Failover](r.conn, api.KindFailover).Get(r.t.Context(), api.DefaultTenant, r.replication(plan).Failover,
		client.ReadOptions{})
	if err != nil {
		return &api.Failover{}
	}
	return run
}

// executing counts the guests that this region's nodes report as running or starting.
func (r *dcRegion) executing() (n int, known bool) {
	all, err := client.Resource[api.Instance](r.conn, api.KindInstance).All(r.t.Context(), client.ListOptions{})
	if err != nil {
		return 0, false
	}
	for _, i := range all.Items {
		if i.State == api.InstanceRunning || i.State == api.InstanceStarting {
			n++
		}
	}
	return n, true
}

func (r *dcRegion) apply(text string) harness.Result {
	file := filepath.Join(r.t.TempDir(), "main.hcl")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
	return r.Must("apply", "-f", file)
}

func (r *dcRegion) awaitRetired(plan string) {
	r.t.Helper()
	harness.Until(r.t, time.Minute, r.name+" has turned its VMs into standbys", func() (bool, string) {
		rep := r.replication(plan)
		return rep.Role == api.RoleStandby && len(rep.VMs) == 0, fmt.Sprintf("%+v", rep)
	})
}

const shopPlan = `
network "prod" {
  driver  = "nat"
  subnets = ["10.1.0.0/24"]
}
firewall "base" {}
vm "db" {
  cpus     = 1
  memory   = "64MiB"
  firmware = "uefi"
  disk "root" { size = "8MiB" }
  nic {
    network   = "prod"
    addresses = ["10.1.0.7"]
    firewalls = ["base"]
  }
}
vm "web" {
  cpus   = 1
  memory = "64MiB"
  disk "root" { size = "8MiB" }
}
recovery_plan "shop" {
  vms  = ["db", "web"]
  to   = ["west"]
  keep = 2
  network "prod" {
    to      = "dr"
    subnets = { "10.1.0.0/24" = "10.2.0.0/24" }
  }
  step "data" {
    vms  = ["db"]
    wait = "agent"
  }
}
`

func startShop(t *testing.T, east, west *dcRegion) {
	pairDCs(t, east.Cluster, west.Cluster)
	east.apply(shopPlan)
	hasText(t, east.Run("replication", "sync", "shop").Stderr, "would not start in a failover", "dr")
	west.apply("network \"dr\" {\n driver = \"nat\"\n subnets = [\"10.2.0.0/24\"]\n}\n")
}

func TestAPlanFailsOverAndBackWithoutLoss(t *testing.T) {
	t.Parallel()
	east, west := startDC(t, "east", 3), startDC(t, "west", 3)
	startShop(t, east, west)
	east.write("db-root", "record 1")
	east.Must("vm", "snapshot", "create", "web", "before")
	east.Must("replication", "sync", "shop")
	for _, args := range [][]string{{"vm", "start", "db"}, {"volume", "delete", "db-root", "--yes"}, {"vm", "create", "db", "--memory",
		"64MiB"},
		{"vm", "replicate", "db", "--to", "east"}} {
		if r := west.Run(args...); r.Status == 0 {
			t.Errorf("the standby region accepts %v", args)
		}
	}

	var test api.Failover
	decode(t, east.Must("failover", "test", "shop", "--yes", "-o", "json"), &test)
	if test.Took == 0 || test.Lost == 0 || len(test.Screens) != 2 {
		t.Errorf("the test's report is %+v", test)
	}
	for _, kind := range []string{"vm", "network", "volume"} {
		if out := west.Must(kind, "list").Stdout; strings.Contains(out, "test-") {
			t.Errorf("the test has left %s", out)
		}
	}

	east.write("db-root", "record 2")
	east.Must("failover", "execute", "shop", "--to", "west", "--yes")
	west.holds("db-root", "record 2")
	contains(t, west.Must("vm", "show", "db"), "running", "10.2.0.7")
	if r := east.Run("vm", "start", "db"); r.Status == 0 {
		t.Error("the former owner starts the VM")
	}

	west.write("db-root", "record 3")
	east.Must("failover", "back", "shop", "--yes")
	east.holds("db-root", "record 3")
	contains(t, east.Must("vm", "show", "db"), "running", "10.1.0.7")
	contains(t, east.apply(shopPlan), "othing")
	east.Must("vm", "snapshot", "revert", "web", "before", "--yes")
	if out := east.Must("backup", "list").Stdout; strings.Contains(out, "diverged") {
		t.Errorf("a planned failover has diverged: %s", out)
	}

	east.Must("replication", "sync", "shop")
	east.Must("vm", "delete", "web", "--yes")
	for range 3 {
		east.Must("replication", "sync", "shop")
	}
	west.Must("backup-store", "gc", "from-east")
	var left []api.Backup
	decode(t, west.Must("backup", "list", "-o", "json"), &left)
	left = slices.DeleteFunc(left, func(b api.Backup) bool { return b.VM != "web" || !b.Good() })
	if len(left) == 0 {
		t.Fatal("deleting the VM has deleted its recovery points")
	}
	west.Must("backup", "verify", left[0].Name)
}

// wire is the link between two regions in a network namespace of the test. Each region's nodes run with a group of their own.
type wire struct {
	t       *testing.T
	regions []*dcRegion
}

func newWire(t *testing.T, regions ...*dcRegion) wire {
	for i, r := range regions {
		for _, n := range r.Nodes {
			n.Behind("setpriv", fmt.Sprint("--regid=", 4000+i), "--clear-groups")
			n.Configure("")
		}
	}
	return wire{t, regions}
}

func (w wire) nft(script string) {
	w.t.Helper()
	if out, err := exec.CommandContext(w.t.Context(), "nft", script).CombinedOutput(); err != nil {
		w.t.Fatalf("nft %s: %v: %s", script, err, out)
	}
}

func (w wire) cut() {
	script := "add table inet cut; add chain inet cut out { type filter hook output priority 0; }"
	for i := range w.regions {
		for _, address := range w.regions[1-i].Addresses() {
			_, port, _ := net.SplitHostPort(address)
			script += fmt.Sprintf("; add rule inet cut out meta skgid %d tcp dport %s drop", 4000+i, port)
		}
	}
	w.nft(script)
}

func (w wire) heal() { w.nft("delete table inet cut") }

func TestAPlannedFailoverSurvivesAFaultAfterEachStep(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		from, to := startDC(t, "east", 3), startDC(t, "west", 3)
		link := newWire(t, from, to)
		startShop(t, from, to)
		previous := ""
		for step := 1; step <= len(shopPhases); step++ {
			for _, fault := range []string{"owner", "target", "link"} {
				record := fmt.Sprint("record ", step, " ", fault)
				from.write("db-root", record)
				leaders := map[string]*harness.Node{"owner": from.Leader(), "target": to.Leader()}
				var command sync.WaitGroup
				command.Go(func() { from.Run("failover", "execute", "shop", "--to", to.name, "--yes") })
				run, err := awaitFailoverStep(previous, step, from, to)
				if err != nil {
					command.Wait()
					t.Fatalf("%s: %v", record, err)
				}
				previous = run.Name
				t.Logf("%s: the failover is %s at step %d", record, run.State, len(run.Steps))
				if leader := leaders[fault]; leader != nil {
					leader.Kill()
					leader.Start()
					leader.Ready(time.Minute)
				} else {
					link.cut()
					harness.Pause(3 * time.Second)
					link.heal()
				}
				if command.Wait(); settleFailover(t, from, to) {
					from, to = to, from
				}
				from.holds("db-root", record)
				to.awaitRetired("shop")
				t.Logf("%s: %s in %s %s", record, from.run("shop").State, from.name, from.run("shop").Error)
			}
		}
	})
}

// shopPhases has the phase of each step of a planned failover of shopPlan.
var shopPhases = []string{api.PhaseSync, api.PhaseStop, api.PhaseStop, api.PhaseFlush, api.PhasePrepare, api.PhaseStart, api.PhaseStart}

// awaitFailoverStep waits until the failover after previous has reached a step, counted from 1. Steps are short, so it
// polls without a pause, and asks both regions, because each learns of the other's steps late.
func awaitFailoverStep(previous string, step int, regions ...*dcRegion) (*api.Failover, error) {
	var last *api.Failover
	for began := time.Now(); time.Since(began) < 2*time.Minute; {
		for _, r := range regions {
			run := r.run("shop")
			if run.Name == "" || run.Name == previous {
				continue
			}
			if len(run.Steps) >= step && run.Steps[step-1].Phase == shopPhases[step-1] {
				return run, nil
			}
			if !run.Running() {
				return nil, fmt.Errorf("the failover ended without step %d (%s): %+v", step, shopPhases[step-1], run)
			}
			last = run
		}
	}
	return nil, fmt.Errorf("no failover reached step %d; last seen: %+v", step, last)
}

// settleFailover waits until one region runs both guests, and reports whether that is the target. They never both run one.
func settleFailover(t *testing.T, from, to *dcRegion) (moved bool) {
	harness.Until(t, 3*time.Minute, "the failover has ended in both regions", func() (bool, string) {
		there, _ := to.executing() // first: the target starts only after the owner has stopped
		here, known := from.executing()
		if there > 0 && here > 0 {
			t.Fatalf("%s runs %d guests and %s runs %d", from.name, here, to.name, there)
		}
		a, b := from.run("shop"), to.run("shop")
		moved = there == 2
		return known && a.Name == b.Name && a.Name != "" && !a.Running() && !b.Running() && here+there == 2, fmt.Sprintf("%+v\n%+v", a, b)
	})
	return moved
}

func TestAForcedFailoverKeepsTheWritesThatWereLeftBehind(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		east, west := startDC(t, "east", 1), startDC(t, "west", 1)
		link := newWire(t, east, west)
		pairDCs(t, east.Cluster, west.Cluster)
		randomVM(t, east.Cluster, "node1", 48*api.MiB)
		east.write("web-root", "sent")
		east.Must("vm", "replicate", "web", "--to", "west", "--bandwidth", "8MiB")
		harness.Pause(3 * time.Second)
		link.cut() // in the middle of the first round
		hasText(t, west.Run("failover", "execute", "web", "--to", "west", "--force", "--yes").Stderr, "no such recovery point")
		harness.Pause(2 * time.Second)
		link.heal()
		east.Must("replication", "sync", "web")

		link.cut()
		east.write("web-root", "left behind")
		hasText(t, west.Run("failover", "execute", "web", "--to", "west", "--yes").Stderr, "--force")
		west.Must("failover", "execute", "web", "--to", "west", "--force", "--yes")
		west.holds("web-root", "sent")
		west.write("web-root", "written in the west")
		link.heal()
		east.awaitRetired("web")
		var kept []api.Backup
		if decode(t, east.Must("backup", "list", "-o", "json"), &kept); len(kept) == 0 {
			t.Fatal("the former owner has kept nothing")
		}

		var back api.Failover
		decode(t, west.Must("failover", "back", "web", "--yes", "-o", "json"), &back)
		east.holds("web-root", "written in the west")
		for _, p := range []string{back.Steps[0].Detail, back.Steps[2].Detail} {
			if strings.Contains(p, "MiB") {
				t.Errorf("the failback of one block has %s", p)
			}
		}
		for _, b := range kept {
			if b.Diverged {
				east.Must("backup", "restore", b.Name, "--name", "lost")
			}
		}
		east.holds("lost-root", "left behind")
	})
}

func TestACascadeSkipsADeadTargetAndCallsTheHook(t *testing.T) {
	t.Parallel()
	key, heard, dir := strings.Repeat("k", 32), make(chan string, 4), t.TempDir()
	receiver := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		signature := r.Header.Get("Debvisor-Signature")
		if at, _, _ := strings.Cut(strings.TrimPrefix(signature, "t="), ","); signature == "t="+at+",v1="+signed(key, at, body) {
			heard <- string(body)
		}
	}))
	t.Cleanup(receiver.Close)
	for name, text := range map[string][]byte{"key": []byte(key),
		"ca": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: receiver.Certificate().Raw})} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	east, north, west := startDC(t, "east", 1), startDC(t, "north", 1), startDC(t, "west", 1)
	west.Nodes[0].Configure(fmt.Sprintf("outbound_allow = [\"127.0.0.0/8\"]\noutbound_ca = %q\n", filepath.Join(dir, "ca")))
	pairDCs(t, east.Cluster, north.Cluster)
	pairDCs(t, east.Cluster, west.Cluster)
	pairDCs(t, north.Cluster, west.Cluster)
	east.Must("secret", "put", "hooks/key", "--file", filepath.Join(dir, "key"))
	east.Must("secret", "put", "db/root", "--file", filepath.Join(dir, "key"))
	east.apply(fmt.Sprintf(`
vm "db" {
  cpus   = 1
  memory = "64MiB"
  cloud_init {
    file "/key" { content = secret("db/root") }
  }
}
recovery_plan "shop" {
  vms      = ["db"]
  to       = ["north", "west"]
  strategy = "cascading"
  hook {
    url       = %q
    sign_with = secret("hooks/key")
  }
}`, receiver.URL))
	east.Must("replication", "sync", "shop")
	contains(t, west.Must("failover", "execute", "shop", "--force", "--plan"), "north")
	north.Shutdown()
	east.Shutdown()
	west.Must("failover", "execute", "shop", "--force", "--yes")
	contains(t, west.Must("vm", "show", "db"), "running")
	contains(t, west.Must("secret", "get", "db/root"), key)
	if len(heard) != 1 {
		t.Fatalf("the hook has got %d signed calls", len(heard))
	}
	hasText(t, <-heard, `"event":"failover"`, `"to":"west"`, `"name":"db"`)
	hasText(t, west.Run("replication", "delete", "shop", "--yes").Stderr, "does not know about the failover")
	west.Must("failover", "keep", "shop", "--yes")
	west.Must("replication", "delete", "shop", "--yes")
	west.Must("region", "remove", "east", "--yes")
}
