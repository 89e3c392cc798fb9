package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	commandSamples = 15
	commandWindow  = 700 * time.Millisecond // includes the work that follows a command, and lets short-lived answers expire
)

// overviewRequests are what the panel loads for its overview.
var overviewRequests = []string{
	"/v1/nodes?limit=5000",
	"/v1/pools?limit=5000",
	"/v1/tenants?limit=5000",
	"/v1/regions?limit=5000",
	"/v1/alerts?limit=5000",
	"/v1/proposals?limit=5000",
	"/v1/vms?limit=5000&tenant=*",
	"/v1/instances?limit=5000&tenant=*",
	"/v1/tasks?limit=5000&tenant=*&unresolved=true",
	"/v1/backup_status?tenant=*",
	"/v1/cluster",
	"/v1/conditions",
	"/v1/notifications?limit=20",
	"/v1/audit?summary=true&since=2h&limit=8",
	"/v1/stats/nodes",
	"/v1/stats/vms?tenant=*&top=8",
	"/v1/prometheus/api/v1/query?query=avg(node_cpu_percent)%5B1h%3A1m%5D",
	"/v1/prometheus/api/v1/query?query=sum(node_memory_used_bytes)%5B1h%3A1m%5D",
}

// furnishedCost is one figure of a furnished cluster.
type furnishedCost struct {
	name, unit string
	value      float64
	ratioMax   float64 // to the smaller cluster; 0: no goal
	max        float64 // with 500 VMs; 0: no goal
}

// tenfold compares two furnished clusters of three nodes.
func tenfold(ctx context.Context, b *bench) error {
	small, err := b.furnishedCosts(ctx, b.vms/10)
	if err != nil {
		return err
	}
	large, err := b.furnishedCosts(ctx, b.vms)
	if err != nil {
		return err
	}
	for i, c := range large {
		ratio := c.value / small[i].value
		measured := fmt.Sprintf("%.1f (%.1f to %.1f %s)", ratio, c.value, small[i].value, c.unit)
		switch {
		case c.ratioMax > 0:
			b.add(c.name, measured, fmt.Sprint(c.ratioMax), ratio <= c.ratioMax)
		case c.max > 0 && b.vms == 500:
			b.add(c.name, measured, fmt.Sprint(c.max, " ", c.unit), c.value <= c.max)
		default:
			b.add(c.name, measured, "", false)
		}
	}
	return nil
}

func (b *bench) furnishedCosts(ctx context.Context, vms int) ([]furnishedCost, error) {
	h := b.startHosts(ctx, fmt.Sprint("furnished-", vms), b.binary)
	defer h.stop()
	h.boot(h.join())
	h.boot(h.join())
	h.furnish(vms)
	if h.err != nil {
		return nil, h.err
	}
	costs, restShare := h.restCosts()
	costs = append(costs, h.commandCosts()...)
	costs = append(costs, furnishedCost{name: "the panel's overview", unit: "MB", value: h.overviewBytes() / 1e6, max: 2})
	began := time.Now()
	before := h.cpu(h.names...)
	h.night(vms)
	used := (h.cpu(h.names...) - before).Seconds() - restShare*time.Since(began).Seconds()
	return append(costs,
		furnishedCost{name: "a night's backups, CPU for each", unit: "ms", value: 1000 * used / float64(vms), ratioMax: 1.2},
		furnishedCost{name: "longest wait for the next backup", unit: "s", value: h.longestFreeSlot(began).Seconds(), max: 1}), h.err
}

// restCosts also returns the share of a core that all agents use together.
func (h *hosts) restCosts() (_ []furnishedCost, share float64) {
	settle(h.ctx, 45*time.Second)
	leader, err := h.leader(h.ctx)
	if err != nil {
		h.check(err)
		return nil, 0
	}
	all := h.cpu(h.names...)
	own := h.cpu(leader.Name)
	var peak int64
	for range 60 {
		settle(h.ctx, time.Second)
		u, err := usageOf(h.agents[leader.Name].Process.Pid)
		h.check(err)
		peak = max(peak, u.private())
	}
	all = h.cpu(h.names...) - all
	own = h.cpu(leader.Name) - own
	return []furnishedCost{
		{name: "leader at rest, share of a core", unit: "%", value: 100 * own.Minutes(), max: 6},
		{name: "follower at rest, share of a core", unit: "%", value: 100 * (all - own).Minutes() / float64(len(h.names)-1)},
		{name: "leader at rest, most private memory", unit: "MiB", value: float64(peak) / float64(api.MiB), max: 299},
	}, all.Minutes()
}

// commandCosts is the CPU time of all agents for commands about one VM with HA, less that of an equal time at rest.
func (h *hosts) commandCosts() (costs []furnishedCost) {
	names := []string{"at rest", "show one VM", "plan of a new description", "edit of the description", "plan of more CPUs"}
	samples := make([][]time.Duration, len(names))
	for i := range names {
		for n := range commandSamples {
			describe := fmt.Sprint("--description=", n)
			args := [][]string{nil, {"show"}, {"set", describe, "--plan"}, {"set", describe}, {"set", "--cpus=4", "--plan"}}[i]
			began := time.Now()
			before := h.cpu(h.names...)
			if args != nil {
				h.cli(slices.Concat([]string{"vm"}, args, []string{"vm0", "--tenant", "t0"})...)
			}
			settle(h.ctx, commandWindow-time.Since(began))
			samples[i] = append(samples[i], h.cpu(h.names...)-before)
		}
	}
	for i := 1; i < len(names); i++ {
		used := lowerQuartile(samples[i]) - lowerQuartile(samples[0])
		costs = append(costs, furnishedCost{name: names[i], unit: "ms", value: 1000 * used.Seconds(), ratioMax: 2})
	}
	return costs
}

// lowerQuartile leaves out the samples that include the agents' periodic work.
func lowerQuartile(samples []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(samples))[len(samples)/4]
}

func (h *hosts) overviewBytes() (sum float64) {
	l, err := h.load(h.addresses[0])
	if err != nil {
		h.check(err)
		return 0
	}
	defer l.close()
	for _, path := range overviewRequests {
		bytes, err := l.call(h.ctx, http.MethodGet, path, nil)
		h.check(err)
		sum += float64(bytes)
	}
	return sum
}

// night lets the policies back up every VM and delete its oldest backup. It watches the files, which costs the agents nothing.
// The last backups must be from before this minute.
func (h *hosts) night(vms int) {
	old := h.manifests()
	h.scheduleBackups(time.Now())
	h.await("the night's backups", time.Duration(vms)*4*time.Millisecond, func() bool {
		deleted := 0
		for _, path := range old {
			if _, err := os.Stat(path); err != nil {
				deleted++
			}
		}
		return deleted == vms
	})
}

// longestFreeSlot is the longest time from the end of a backup to the request for another one.
func (h *hosts) longestFreeSlot(since time.Time) (longest time.Duration) {
	tasks := slices.DeleteFunc(listOf[api.Task](h, api.KindTask, ""), func(t api.Task) bool {
		return t.Verb != api.TaskBackup || t.CreatedAt.Before(since)
	})
	slices.SortFunc(tasks, func(a, b api.Task) int { return a.CreatedAt.Compare(b.CreatedAt) })
	for _, t := range tasks {
		next, _ := slices.BinarySearchFunc(tasks, t.EndedAt, func(o api.Task, at time.Time) int { return o.CreatedAt.Compare(at) })
		if t.Ended() && next < len(tasks) {
			longest = max(longest, tasks[next].CreatedAt.Sub(t.EndedAt))
		}
	}
	return longest
}
