//go:build e2e

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/fakeboard"
)

// startWithXen starts a region whose last nodes play Xen hosts.
func startWithXen(t *testing.T, nodes, xen int) *dcRegion {
	return startXenRegion(t, "east", nodes, xen)
}

func startXenRegion(t *testing.T, name string, nodes, xen int) *dcRegion {
	c := harness.Start(t, harness.Options{Nodes: nodes, Args: []string{"--region", name, "--xen-nodes", fmt.Sprint(xen)}})
	return &dcRegion{c, t, name, c.Client(20 * time.Second)}
}

func (r *dcRegion) instanceOf(vm string) api.Instance {
	var shown struct{ Instance api.Instance }
	decode(r.t, r.do("vm show "+vm+" -o json"), &shown)
	return shown.Instance
}

// runsOn waits until the VM runs on that hypervisor, and no former copy of its root disk is left.
func (r *dcRegion) runsOn(vm, hypervisor string) (node string) {
	r.t.Helper()
	var root api.Volume
	decode(r.t, r.do("volume show "+vm+"-root -o json"), &root)
	harness.Until(r.t, time.Minute, vm+" runs on "+hypervisor, func() (bool, string) {
		i := r.instanceOf(vm)
		node = i.Owner
		copies, _ := filepath.Glob(filepath.Join(r.Dir, "node*", "data", "pools", "*", "volumes", root.ID+".*2"))
		actual := api.HypervisorInfo{Acceleration: i.Acceleration}
		return i.State == api.InstanceRunning && actual.Type() == hypervisor && len(copies) <= 1, fmt.Sprint(i.State, i.Reason, copies)
	})
	return node
}

func (r *dcRegion) inputFile(text string) string {
	name := filepath.Join(r.Dir, "set.hcl")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
	return name
}

func (r *dcRegion) createVault() {
	r.do("backup-store create vault --url " + r.Dir + "/vault --recovery-key-out " + r.Dir + "/vault.key")
}

func TestXenAndKVMExchangeAVMWithItsData(t *testing.T) {
	t.Parallel()
	r := startWithXen(t, 3, 2)
	const web = "vm \"web\" {\n%s\ncpus = 1\nmemory = \"64MiB\"\nfirmware = \"uefi\"\ndisk \"root\" { size = \"8MiB\" }\n}\n"
	r.do("apply --yes -f " + r.inputFile(fmt.Sprintf(web, "")))
	r.runsOn("web", api.HypervisorKVM)
	r.write("web-root", "from KVM")
	r.do("vm snapshot create web before")
	file := r.inputFile(fmt.Sprintf(web, `hypervisor = "xen"`))
	r.fails("apply --yes -f " + file)
	r.do("vm stop web")
	if plan := r.Run("plan", "-f", file); !strings.Contains(plan.String(), "/dev/xvd") {
		t.Errorf("the plan does not name the disk's new device: %v", plan)
	}
	r.do("apply --yes -f " + file)
	r.runsOn("web", api.HypervisorXen)
	r.holds("web-root", "from KVM")

	r.write("web-root", "from Xen")
	r.createVault()
	r.fails("backup create web --store vault --plan")
	r.do("vm stop web")
	r.do("backup create web --store vault --name monday")
	r.fails("backup restore monday --name copy --live")
	r.do("backup restore monday --name copy --hypervisor kvm --start")
	r.runsOn("copy", api.HypervisorKVM)
	r.holds("copy-root", "from Xen")

	r.do("vm start web")
	r.do("vm snapshot revert web before --yes")
	r.runsOn("web", api.HypervisorXen)
	r.holds("web-root", "from KVM")
	r.do("vm stop web")
	r.do("backup restore monday --replace --hypervisor kvm --start --yes")
	r.runsOn("web", api.HypervisorKVM)
	r.holds("web-root", "from Xen")
}

func TestXenCloneOfAKVMDiskLeavesItsSource(t *testing.T) {
	t.Parallel()
	r := startWithXen(t, 2, 1)
	r.createVM("web")
	r.do("vm stop web")
	r.do("apply --yes -f " + r.inputFile(`vm "twin" {
		hypervisor = "xen"
		cpus       = 1
		memory     = "64MiB"
		disk "root" { source = "web-root" }
	}`))
	r.runsOn("twin", api.HypervisorXen)
	r.holds("twin-root", "web")
	r.holds("web-root", "web")
}

// createSharedXenVM creates the VM db in a new shared pool.
func (r *dcRegion) createSharedXenVM() {
	shared := r.t.TempDir()
	if err := os.WriteFile(filepath.Join(shared, ".debvisor-shared"), nil, 0o600); err != nil {
		r.t.Fatal(err)
	}
	r.do("pool create nfs --shared --path " + shared)
	r.do("vm create db --hypervisor xen --memory 64MiB --disk 8MiB --pool nfs")
}

func TestXenVMFailsOverOnceABMCHasSwitchedItsHostOff(t *testing.T) {
	t.Parallel()
	r := startWithXen(t, 3, 2)
	r.createSharedXenVM()
	host := r.Node(r.runsOn("db", api.HypervisorXen))
	bmc := fakeboard.StartRedfish(t, fakeboard.NewMachine(func(string) {}))
	r.do("secret put bmc --file " + r.inputFile(fakeboard.Password))
	r.do("apply --yes -f " + r.inputFile(fmt.Sprintf(`board %q {
		driver      = "redfish"
		address     = %q
		user        = %q
		secret      = secret("bmc")
		fingerprint = %q
	}`, host.Name, bmc.At(), fakeboard.User, bmc.Fingerprint())))
	r.do("node power " + host.Name)
	host.Kill()
	harness.Until(t, 2*time.Minute, "the VM leaves its host", func() (bool, string) {
		shown := r.Run("vm", "show", "db", "-o", "json")
		return shown.Status == 0 && !strings.Contains(shown.Stdout, `"owner": "`+host.Name), shown.String()
	})
	if asked := bmc.Machine.Asked(); asked == 0 || r.runsOn("db", api.HypervisorXen) == host.Name {
		t.Errorf("the BMC was asked %d times, and the VM is on %s", asked, r.instanceOf("db").Owner)
	}
}

func TestXenVMFailsOverOnlyOnceItsHostIsConfirmedOff(t *testing.T) {
	t.Parallel()
	r := startWithXen(t, 3, 2)
	r.createSharedXenVM()
	r.fails("vm set db --ha lease --plan")
	r.fails("vm migrate db --to node1")
	first := r.runsOn("db", api.HypervisorXen)
	r.do("vm migrate db")
	second := r.runsOn("db", api.HypervisorXen)
	r.Node(second).Kill()
	harness.Until(t, time.Minute, "the node is lost", func() (bool, string) {
		shown := r.Run("node", "show", second, "-o", "json")
		return strings.Contains(shown.Stdout, `"lost": true`), shown.String()
	})
	if owner := r.instanceOf("db").Owner; owner != second || first == second {
		t.Fatalf("the VM ran on %s and %s, and is on %s before any confirmation", first, second, owner)
	}
	r.do("node confirm-off " + second + " --yes")
	if owner := r.runsOn("db", api.HypervisorXen); owner != first {
		t.Errorf("the VM runs on %s", owner)
	}
}

func TestXenVMThatAPolicyCannotBackUpIsFailing(t *testing.T) {
	t.Parallel()
	r := startWithXen(t, 1, 1)
	r.createVault()
	r.do("pool create thin --driver lvm-thin --volume-group vg0 --thin-pool thin")
	r.do("vm create db --memory 64MiB --disk 8MiB")
	r.do("vm stop db")
	r.do("apply --yes -f " + r.inputFile("backup_policy \"all\" {\nall_vms = true\nstore = \"vault\"\nevery = \"24h\"\nkeep_last = 2\n}"))
	r.do("backup create db --store vault")
	failing := func() bool { return strings.Contains(r.Run("health", "-o", "json").Stdout, "cannot back it up") }
	r.do("vm start db")
	harness.Until(t, time.Minute, "the condition fails", func() (bool, string) { return failing(), r.Run("health").String() })
	r.do("vm stop db")
	r.do("volume move db-root --pool thin")
	r.do("vm start db")
	r.do("backup create db --store vault")
	r.do("vm snapshot create db live")
	harness.Until(t, time.Minute, "the condition ends", func() (bool, string) { return !failing(), r.Run("health").String() })
}

func TestXenVMFailsOverToARegionWithKVMAndBack(t *testing.T) {
	t.Parallel()
	east := startWithXen(t, 2, 1)
	west := startDC(t, "west", 1)
	pairDCs(t, east.Cluster, west.Cluster)
	east.do("vm create db --hypervisor xen --xen-mode pvh --memory 64MiB --disk 8MiB")
	east.write("db-root", "east")
	east.do("vm stop db")
	east.do("replication setup shop --to west --rpo 1h --vms db")
	east.do("replication sync shop")
	east.do("failover execute shop --yes")
	west.do("vm start db")
	west.runsOn("db", api.HypervisorKVM)
	west.holds("db-root", "east")
	west.write("db-root", "west")
	west.do("failover back shop --yes")
	east.runsOn("db", api.HypervisorXen)
	east.holds("db-root", "west")
}

func TestXenMoveWithoutATargetFailsAndIsRetried(t *testing.T) {
	t.Parallel()
	r := startWithXen(t, 2, 1)
	const web = "vm \"web\" {\n%s\ncpus = 1\nmemory = \"64MiB\"\ndisk \"root\" { size = \"8MiB\" }\n}\n"
	r.do("apply --yes -f " + r.inputFile(fmt.Sprintf(web, "")))
	r.write("web-root", "from KVM")
	r.do("vm stop web")
	r.do("node cordon node2")
	applied := r.Run("apply", "--yes", "-f", r.inputFile(fmt.Sprintf(web, "hypervisor = \"xen\"\npower = \"off\"")))
	contains(t, applied, "cannot move or start", "has not moved", "vm migrate web")
	harness.Until(t, time.Minute, "the VM says why it cannot start", func() (bool, string) {
		i := r.instanceOf("web")
		return i.Stranded(), i.Reason
	})
	r.fails("vm set web --hypervisor xen")
	r.do("node uncordon node2")
	r.do("vm start web")
	r.runsOn("web", api.HypervisorXen)
	contains(t, r.Must("why", "vm/web"), "migrated offline")

	r.do("vm stop web")
	r.do("vm set web --node node2")
	r.fails("vm set web --hypervisor kvm")
	r.do("vm set web --hypervisor kvm --node node1")
	r.do("vm start web")
	r.runsOn("web", api.HypervisorKVM)
	r.holds("web-root", "from KVM")
}

func TestXenRegionTakesAKVMGuestAndGivesItBack(t *testing.T) {
	t.Parallel()
	east := startWithXen(t, 1, 1)
	west := startDC(t, "west", 1)
	pairDCs(t, east.Cluster, west.Cluster)
	west.createVM("db")
	west.do("replication setup shop --to east --rpo 1h --vms db")
	west.do("replication sync shop")
	contains(t, west.Run("failover", "execute", "shop", "--plan"), "recovered on Xen")
	west.do("failover execute shop --yes")
	east.runsOn("db", api.HypervisorXen)
	east.write("db-root", "east")
	refusal := strings.Join(strings.Fields(east.Run("failover", "back", "shop", "--yes").String()), " ")
	if !strings.Contains(refusal, "vm stop db") || strings.Contains(refusal, "--force") {
		t.Errorf("the refusal does not lead to a failback without loss: %s", refusal)
	}
	east.do("vm stop db")
	east.do("failover back shop --yes")
	west.do("vm start db")
	west.runsOn("db", api.HypervisorKVM)
	west.holds("db-root", "east")
}

func TestXenAndKVMGuestsShareARecoveryPlan(t *testing.T) {
	t.Parallel()
	east := startWithXen(t, 2, 1)
	west := startXenRegion(t, "west", 2, 1)
	pairDCs(t, east.Cluster, west.Cluster)
	for _, r := range []*dcRegion{east, west} {
		r.do("pool create thin --driver lvm-thin --volume-group vg0 --thin-pool thin")
	}
	east.createVM("web")
	east.do("vm create db --hypervisor xen --memory 64MiB --disk 8MiB --pool thin")
	east.do("replication setup shop --to west --rpo 1h --vms db,web")
	east.do("replication sync shop")
	east.do("failover test shop")
	east.do("failover execute shop --yes")
	west.runsOn("db", api.HypervisorXen)
	west.runsOn("web", api.HypervisorKVM)
	west.holds("web-root", "web")
}
