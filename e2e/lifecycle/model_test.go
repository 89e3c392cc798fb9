package lifecycle_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// model is what the administrator expects. It shares no code with the product.
type model struct {
	guests  []*guest
	backups []*backup
	owner   *region // of the recovery plan; nil: there is no plan
	points  []point // since the last failover
	keyFile string  // newest recovery key of the store "vault"

	generations map[string]string // names of guests, by every generation ID that one has seen

	formerOwner *region // of the recovery plan, from an advised failover until its hosts are replaced
}

// disks are the bytes of a VM's disks, by name. A slice is never written to, so copies of the map share them.
type disks map[string][]byte

func (d disks) names() []string { return slices.Sorted(maps.Keys(d)) }

// device is a disk or a NIC, as a guest sees it.
type device struct{ address, serial string }

// devices are named after their disks and networks.
type devices map[string]device

// machine is the hardware that a copy of a guest inherits. Its fields are replaced and never written to, so copies share them.
type machine struct {
	networks []string // of its NICs
	devices  devices  // where the guest has seen them
}

type guest struct {
	machine
	generation string // ID that it must see; empty: one that no guest has seen
	mayRenew   bool   // the next generation ID may be the same or a new one
	name       string
	file       string // name of the HCL file that declares it; empty: none does
	region     *region
	disks      disks
	running    bool
	gold       bool // it has the label that the policy selects
	replicated bool
	pools      map[string]string // that its file declares, by disk
	standby    standbySettings   // that its file declares; zero: none
	victim     *victim           // from a fault until its recovery
	snapshots  []snapshot
	history    []moment
	descents   map[string]*descent // by disk
	undone     []period
	forked     bool   // its disks have gone back since the last recovery point
	tpm        string // that it must find; empty: unknown
	stranded   disks  // in the other region, because no point had them at a forced failover
}

// moveTo follows a failover. The guest gets back the disks that it had left there.
func (g *guest) moveTo(target *region) {
	all := disks{}
	maps.Copy(all, g.stranded)
	maps.Copy(all, g.disks)
	if g.region != target {
		g.region = target
		g.disks = all
		g.stranded = nil
	}
}

type snapshot struct {
	name   string
	region *region
	disks  disks
	taken  time.Time
}

type backup struct {
	machine
	name     string
	region   *region
	of       *guest
	disks    disks
	taken    time.Time
	tpm      string
	diverged bool
	kept     bool
}

// point is a recovery point, with the replicated guests as they were.
type point struct {
	number uint64
	taken  time.Time
	guests map[*guest]guest
}

// declarePool edits the guest's file.
func (g *guest) declarePool(disk, pool string) {
	if g.pools == nil {
		g.pools = map[string]string{}
	}
	g.pools[disk] = pool
}

// hcl declares the guest. The disk "root" comes from an image, and "data" is a separate volume. The text changes only when
// the administrator has changed something that it says.
func (g *guest) hcl() string {
	text := fmt.Sprintf("set = %q\nvm %q {\n  cpus = 1\n  memory = \"128MiB\"\n", strings.TrimSuffix(g.file, ".hcl"), g.name)
	if g.gold {
		text += "  labels = { tier = \"gold\" }\n"
	}
	if s := g.standby; s.rpo != "" {
		text += fmt.Sprintf("  standby {\n    rpo = %q\n    wait = %q\n    max_loss = %q\n  }\n", s.rpo, s.wait, s.maxLoss)
	}
	for _, network := range g.networks {
		text += fmt.Sprintf("  nic { network = %q }\n", network)
	}
	volumes := ""
	for _, name := range g.disks.names() {
		size := fmt.Sprintf("size = \"%dMiB\"", g.sizeOf(name)/mib)
		if name == "data" {
			text += fmt.Sprintf("  disk %q { volume = \"ledger\" }\n", name)
			volumes = fmt.Sprintf("volume \"ledger\" {\n  pool = %q\n  %s\n}\n", g.pools[name], size)
			continue
		}
		text += fmt.Sprintf("  disk %q {\n    %s\n", name, size)
		if name == "root" {
			text += "    image = \"base\"\n"
		}
		if pool := g.pools[name]; pool != "" && pool != "local" {
			text += fmt.Sprintf("    pool = %q\n", pool)
		}
		text += "  }\n"
	}
	return volumes + text + "}\n"
}
