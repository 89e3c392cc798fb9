package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	growthFactor = 8
	drainedVMs   = 40 // after which a drain is canceled
	scrapes      = 4
	scrapeEvery  = 15 * time.Second
)

// patientHostHCL lets no node lose its lease while all of them share a busy host.
const patientHostHCL = `data_dir = "%[1]s/data"
plugin_dir = "%[1]s/plugins"
run_dir = %[2]q
hypervisor = "sim"
timing = "slow"
sim {
  cpus     = 4096
  memory   = "16TiB"
  watchdog = "20s"
}
failover {
  renew    = "500ms"
  lease    = "20s"
  watchdog = "20s"
}
`

// growth compares two clusters of furnished VMs without HA, snapshots and backups.
func growth(ctx context.Context, b *bench) error {
	small, err := b.growthCosts(ctx, b.vms/growthFactor)
	if err != nil {
		return err
	}
	large, err := b.growthCosts(ctx, b.vms)
	for i, c := range large {
		ratio := c.value / small[i].value
		b.add(c.name, fmt.Sprintf("%.1f (%.1f to %.1f %s)", ratio, c.value, small[i].value, c.unit), fmt.Sprint(c.ratioMax), ratio <= c.ratioMax)
	}
	return err
}

// growthRun measures one cluster.
type growthRun struct {
	*hosts
	rest  map[string]float64 // share of a core, by agent
	costs []furnishedCost
}

func (b *bench) growthCosts(ctx context.Context, vms int) ([]furnishedCost, error) {
	g := &growthRun{hosts: b.startHostsWith(ctx, fmt.Sprint("growth-", vms), b.binary, patientHostHCL), rest: map[string]float64{}}
	defer g.stop()
	g.boot(g.join())
	g.boot(g.join())
	g.addTenants()
	earlier := vms - b.vms/growthFactor
	g.create(0, earlier)
	g.measure("creation", 1.5, func() int { return g.create(earlier, vms) })
	g.awaitStandbys()
	g.atRest()
	g.measure("drain", 1.5, func() int { return g.drain("node2") })
	g.cli("node", "uncordon", "node2")
	g.lose("node3")
	return g.costs, g.err
}

func (g *growthRun) add(c furnishedCost) {
	if g.err == nil {
		g.progress(fmt.Sprintf("%s: %.1f %s", c.name, c.value, c.unit))
		g.costs = append(g.costs, c)
	}
}

// measure adds the CPU time of all agents, less that at rest, for each of the VMs that work counts.
func (g *growthRun) measure(name string, ratioMax float64, work func() int) {
	if g.err != nil {
		return
	}
	began := time.Now()
	before := g.cpu(g.names...)
	vms := work()
	used := (g.cpu(g.names...) - before).Seconds()
	for _, node := range g.names {
		used -= g.rest[node] * time.Since(began).Seconds()
	}
	if vms == 0 {
		g.check(fmt.Errorf("%s: no VM was affected; raise -vms", name))
	}
	g.add(furnishedCost{name: name + ", CPU for each VM", unit: "ms", value: 1000 * used / float64(vms), ratioMax: ratioMax})
}

// guests counts the guests of some hosts by their files, which costs the agents nothing.
func (g *growthRun) guests(names ...string) (count int) {
	for _, name := range names {
		files, _ := os.ReadDir(g.path(name, "data", "sim", "domains")) // it is created with the first guest
		count += len(files)
	}
	return count
}

func (g *growthRun) create(first, end int) int {
	noFailover := strings.NewReplacer(`ha = "lease"`, "", `{ rpo = "5m" }`, "{\nrpo = \"5m\"\nwait = \"24h\"\n}")
	for from := first; from < end; from += furnishedBatch {
		to := min(end, from+furnishedBatch)
		var file strings.Builder
		for n := from; n < to; n++ {
			file.WriteString(noFailover.Replace(furnishedVM(n)))
		}
		g.apply(file.String())
		g.await("new guests", 200*time.Millisecond, func() bool { return g.guests(g.names...) >= to })
		g.progress(fmt.Sprint(to, " VMs"))
	}
	return end - first
}

// awaitStandbys returns the standbys once all of them could take over.
func (g *growthRun) awaitStandbys() (all []api.StandbyStatus) {
	g.await("the standbys", 2*time.Second, func() bool {
		var err error
		all, err = g.client.Standbys(g.ctx, "*")
		return err == nil && !slices.ContainsFunc(all, func(s api.StandbyStatus) bool { return s.State != api.StandbyReady })
	})
	return all
}

// atRest measures the leader, and meanwhile scrapes a follower as Prometheus would.
func (g *growthRun) atRest() {
	settle(g.ctx, scrapeEvery)
	leader, err := g.leader(g.ctx)
	g.check(err)
	follower := (slices.Index(g.names, leader.Name) + 1) % len(g.names)
	l, err := g.load(g.addresses[follower])
	g.check(err)
	if g.err != nil {
		return
	}
	defer l.close()
	began := time.Now()
	used := map[string]time.Duration{}
	for _, name := range g.names {
		used[name] = -g.cpu(name)
	}
	var scraping time.Duration
	for range scrapes {
		before := g.cpu(g.names[follower])
		_, err := l.call(g.ctx, http.MethodGet, "/metrics", nil)
		g.check(err)
		scraping += g.cpu(g.names[follower]) - before
		settle(g.ctx, scrapeEvery)
	}
	used[g.names[follower]] -= scraping
	for _, name := range g.names {
		g.rest[name] = (used[name] + g.cpu(name)).Seconds() / time.Since(began).Seconds()
	}
	g.add(furnishedCost{name: "/metrics, CPU for each scrape", unit: "ms", value: 1000 * scraping.Seconds() / scrapes, ratioMax: 2})
	g.add(furnishedCost{name: "leader at rest, share of a core", unit: "%", value: 100 * g.rest[leader.Name], ratioMax: 4})
}

func (g *growthRun) drain(node string) int {
	had := g.guests(node)
	action, err := g.client.DrainNode(g.ctx, node, api.DrainArgs{})
	if err != nil {
		g.check(err)
		return 0
	}
	g.await("the drain", 100*time.Millisecond, func() bool { return had-g.guests(node) >= min(drainedVMs, had/2) })
	g.cli("task", "cancel", action.Task.Name)
	return had - g.guests(node)
}

// lose powers off the last host. Its VMs with a standby have local disks, so they need a recovery, and the others restart.
func (g *growthRun) lose(node string) {
	if g.err != nil {
		return
	}
	g.await("the last migrations", time.Second, func() bool {
		return !slices.ContainsFunc(listOf[api.Task](g.hosts, api.KindTask, ""), func(t api.Task) bool { return !t.Ended() })
	})
	local := len(slices.DeleteFunc(g.awaitStandbys(), func(s api.StandbyStatus) bool { return s.From != node }))
	all := g.guests(g.names...)
	restarts := g.guests(node) - local
	g.endAgent(node, syscall.SIGKILL)
	killIn(g.path(node))
	g.names = g.names[:len(g.names)-1]
	g.await("the end of its lease", time.Second, func() bool {
		return slices.ContainsFunc(listOf[api.Node](g.hosts, api.KindNode, ""), func(n api.Node) bool { return n.Name == node && n.Lost })
	})
	g.measure("restart after a node's loss", 1.5, func() int {
		g.cli("node", "confirm-off", node, "--yes")
		g.await("the restarts", 200*time.Millisecond, func() bool { return g.guests(g.names...) >= all-local })
		return restarts
	})
	settle(g.ctx, 5*time.Second)
	recoverLost := func(option string) func() int {
		return func() int {
			g.cli("vm", "recover", "--lost", "--all-tenants", option)
			return local
		}
	}
	g.measure("vm recover --lost --plan", 1.5, recoverLost("--plan"))
	g.measure("vm recover --lost", 1.2, recoverLost("--yes"))
}
