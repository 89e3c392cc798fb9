package main

import (
	"context"
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Of the cluster whose renewals are measured.
const (
	hundredNodes  = 100
	hundredWindow = 30 * time.Second // in turns with renewals and without, by the wall clock
	hundredMargin = 3 * time.Second  // at the beginning of each, which is not measured
)

// lapses make a program that sends no renewals in every other window, and gives nobody up
// for it. See openings for how.
func lapses() []opening {
	return []opening{
		{"agent/lease.go", "func (k *keeper) send(r lease.Send) {\n", fmt.Sprintf("\tif time.Now().UnixNano()/%d%%2 == 1 {\n\t\treturn\n\t}\n", hundredWindow)},
		{"cluster/control/leases.go", "func (c *Control) renewing(l *api.NodeLease) bool {\n", "\treturn true\n"},
	}
}

// hundred measures what the leases of 100 nodes cost that have nothing else to do: each
// renews its own twice a second, and the leader gathers them in entries of the log. That is
// what the same processes take more with renewals than without.
func hundred(ctx context.Context, b *bench) error {
	program, err := b.buildWith(ctx, "lapsing", lapses())
	if err != nil {
		return err
	}
	d, err := (&bench{binary: program, dir: b.dir}).startNodes(ctx, "hundred", hundredNodes)
	if err != nil {
		return err
	}
	defer d.stop()
	var sums [2]idling // with renewals, and without
	first := time.Now().UnixNano()/int64(hundredWindow) + 2
	for window := first; window < first+2*int64(b.turns); window++ {
		begins := time.Unix(0, window*int64(hundredWindow))
		settle(ctx, time.Until(begins.Add(hundredMargin)))
		if err := sums[window%2].add(ctx, d, begins.Add(hundredWindow)); err != nil {
			return err
		}
	}
	with, without := &sums[0], &sums[1]
	rate := float64(with.entries) / with.took.Seconds()
	cost := with.percent(with.follower) - without.percent(without.follower)
	b.add(fmt.Sprintf("%d idle nodes, entries of the log", hundredNodes), fmt.Sprintf("%.1f/s", rate), "4/s", rate <= 4)
	b.add("a node of them, share of a core, mean of all but the leader", fmt.Sprintf("%.2f %%", with.percent(with.follower)), "", true)
	b.add("of that for renewals", fmt.Sprintf("%.2f %%", cost), "1 %", cost < 1)
	b.add("their leader, share of a core", fmt.Sprintf("%.1f %%", with.percent(with.leader)), "", true)
	b.add("of that for the renewals of all", fmt.Sprintf("%.1f %%", with.percent(with.leader)-without.percent(without.leader)), "", true)
	b.add("a node of them, resident, mean", api.FormatSize(with.residentBytes), "", true)
	return nil
}

// idling is what the nodes have used in some windows.
type idling struct {
	took             time.Duration
	entries          uint64
	leader, follower time.Duration // of a processor; the latter is a mean
	residentBytes    int64         // mean, at the end
}

func (i *idling) percent(spent time.Duration) float64 { return 100 * float64(spent) / float64(i.took) }

// add measures one more window, until it ends.
func (i *idling) add(ctx context.Context, d *dev, ends time.Time) error {
	was, err := d.client.Status(ctx)
	if err != nil {
		return err
	}
	before, err := d.usages()
	if err != nil {
		return err
	}
	i.took += time.Until(ends)
	settle(ctx, time.Until(ends))
	after, err := d.usages()
	if err != nil {
		return err
	}
	is, err := d.client.Status(ctx)
	if err != nil {
		return err
	}
	i.entries, i.residentBytes = i.entries+is.Index-was.Index, 0
	for name, u := range after {
		i.residentBytes += u.resident / hundredNodes
		if spent := u.processor - before[name].processor; name == is.Leader {
			i.leader += spent
		} else {
			i.follower += spent / (hundredNodes - 1)
		}
	}
	return nil
}

// usages is what each node has used so far.
func (d *dev) usages() (map[string]usage, error) {
	all := make(map[string]usage, hundredNodes)
	for i := range hundredNodes {
		name := fmt.Sprintf("node%d", i+1)
		u, err := d.usage(name)
		if err != nil {
			return nil, err
		}
		all[name] = u
	}
	return all, nil
}
