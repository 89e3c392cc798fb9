package lifecycle_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// layout is the hardware of a scenario.
type layout struct {
	zones   []string // of the hosts
	witness bool
	west    bool // there is a second region of the same kind
	storage
}

// storage is where the guests' disks are created, and where their backups are.
type storage struct {
	pools []string // new disks take turns; empty: "local"
	share bool     // the stores are on a share that the user has mounted on every node; otherwise each is on a disk of one host
}

var sites = []layout{
	{zones: []string{"", "", ""}, west: true},
	{zones: []string{"cellar", "cellar", "attic"}},
	{zones: []string{"", ""}, witness: true},
	{zones: []string{""}},
}

var storages = []storage{
	{},
	{pools: []string{"nas"}, share: true},
	{pools: []string{"local", "nas"}, share: true},
	{share: true},
}

// layouts has every site with the first storage, then every site with the second, and so on.
var layouts = func() (all []layout) {
	for _, s := range storages {
		for _, site := range sites {
			site.storage = s
			all = append(all, site)
		}
	}
	return all
}()

// layoutOf gives consecutive seeds another site and another storage, and reaches every layout.
func layoutOf(seed int) step { return step{layoutStep, uint64(seed * (len(sites) + 1) % len(layouts))} }

// nextPool is the pool of a new disk.
func (w *world) nextPool() string {
	if len(w.storage.pools) == 0 {
		return "local"
	}
	w.disksCreated++
	return w.storage.pools[(w.disksCreated-1)%len(w.storage.pools)]
}

type region struct {
	*harness.Cluster
	hypervisor
	name   string
	client *client.Client
	hosts  []*harness.Node          // the nodes without the witness
	flags  map[*harness.Node]string // with which a node is set up
}

// buildRegion returns hosts without a cluster. They trust the CA, and use the admin key, of the region with that name.
func (w *world) buildRegion(name string, l layout) *region {
	var addresses []string
	for range l.zones {
		addresses = append(addresses, harness.FreeAddress(w.t))
	}
	dir := harness.ShortDir(w.t)
	w.platform.enlarge(w.t, dir)
	c := harness.Own(w.t, dir, "DEBVISOR_ADDR="+strings.Join(addresses, ","), "DEBVISOR_CACERT="+w.path(name+"-ca.pem"),
		"DEBVISOR_KEY_FILE="+w.path(name+"-admin.key"))
	r := &region{Cluster: c, name: name, flags: map[*harness.Node]string{}}
	for i, zone := range l.zones {
		r.hosts = append(r.hosts, r.addNode(addresses[i], "--zone="+zone))
	}
	if l.witness {
		r.addNode(harness.FreeAddress(w.t), "--witness")
	}
	r.hypervisor = w.platform.start(w.t, r.Nodes)
	for _, n := range r.Nodes {
		config := fmt.Sprintf("data_dir = %q\nlisten = %q\nadvertise = %[2]q\n", n.DataDir(), n.Address)
		check(os.WriteFile(n.ConfigFile(), []byte(config+r.agentConfig(n)), 0o600))
	}
	return r
}

func (w *world) startRegion(name string, l layout) *region {
	r := w.buildRegion(name, l)
	key := w.path(name + "-admin.key")
	first := r.hosts[0]
	w.run(r, "init %s --region %s --key-file %s --profile dir", r.flags[first], name, key)
	ca, err := os.ReadFile(filepath.Join(first.DataDir(), "ca.pem"))
	check(err)
	w.save(name+"-ca.pem", string(ca))
	r.ReadKey(key)
	r.client = r.Client(time.Minute)
	boot(first)
	w.join(r, r.Nodes[1:]...)
	return r
}

func (r *region) addNode(address, flag string) *harness.Node {
	n := r.Add(fmt.Sprint("node", len(r.Nodes)+1), address)
	r.flags[n] = fmt.Sprintf("--name %s --data-dir %s --listen %s --advertise %[3]s %s", n.Name, n.DataDir(), address, flag)
	return n
}

func boot(nodes ...*harness.Node) {
	for _, n := range nodes {
		n.Start()
	}
	for _, n := range nodes {
		n.Ready(time.Minute)
	}
}

func alive(n *harness.Node) bool { return n.Process() != nil && n.Alive() }

// join adds hosts that have no identity, and waits until the cluster is complete.
func (w *world) join(r *region, nodes ...*harness.Node) {
	member := filter(r.Nodes, alive)[0]
	for _, n := range nodes {
		eventually(func() { // a removed node keeps its address until it no longer votes
			token := decode[struct{ Token string }](succeeded(r.Run("node", "token", "-o", "json")).Stdout).Token
			succeeded(r.Run(append([]string{"join", token + "@" + member.Address}, strings.Fields(r.flags[n])...)...))
		})
		w.note("# %s joins %s", n.Name, r.name)
		boot(n)
	}
	r.awaitNodes()
}

func (r *region) awaitNodes() {
	eventually(func() {
		pools := len(list[api.Pool](r, "pools"))
		for _, n := range list[api.Node](r, "nodes") {
			if !n.Voter || n.Unheard || !n.Witness && (n.Lease != api.NodeLive || len(n.Pools) < pools) {
				fail("a node does not become ready", "%+v", n)
			}
		}
	})
}

// cutPower ends agents together with their guests.
func (r *region) cutPower(nodes ...*harness.Node) {
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		r.endGuests(n)
	}
}

// wipe ends hosts, and leaves them with empty disks.
func (r *region) wipe(nodes ...*harness.Node) {
	for _, n := range nodes {
		n.Process().Kill()
	}
	for _, n := range nodes {
		r.reinstall(n)
		check(os.RemoveAll(n.DataDir()))
	}
}

// wipeSystemDisk reinstalls a host that is off. The directory of its local pools is on another disk, and stays.
func (r *region) wipeSystemDisk(n *harness.Node) {
	r.reinstall(n)
	entries, err := os.ReadDir(n.DataDir())
	check(err)
	for _, entry := range entries {
		if entry.Name() != "pools" {
			check(os.RemoveAll(filepath.Join(n.DataDir(), entry.Name())))
		}
	}
}

func (r *region) others(nodes ...*harness.Node) []*harness.Node {
	return filter(r.Nodes, func(n *harness.Node) bool { return !slices.Contains(nodes, n) })
}

func (r *region) volumePath(stored api.Replica) string {
	if stored.Pool == "nas" {
		return filepath.Join(r.nasDir(), "volumes", stored.OfID+".qcow2")
	}
	if stored.Pool == "san" {
		return filepath.Join(sanDir(r.Nodes[0]), "vms/volumes", stored.OfID+".qcow2")
	}
	return filepath.Join(r.Node(stored.Node).DataDir(), "pools", stored.Pool, "volumes", stored.OfID+".qcow2")
}

// replicaOf is where the volume with that name is stored.
func (r *region) replicaOf(volume string) api.Replica {
	id := get[api.Meta](r, "volumes/"+volume).ID
	found := filter(list[api.Replica](r, "replicas"), func(stored api.Replica) bool { return stored.OfID == id && !stored.Delete })
	if len(found) != 1 {
		fail("a disk is not ready", "volume %s: %+v", volume, found)
	}
	return found[0]
}
