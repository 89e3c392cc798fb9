package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const healthVMs = 10_000

// healthTime measures a long answer: every VM is on, and either finds no room or lacks the fencing for its HA.
func healthTime(ctx context.Context, b *bench) error {
	d, err := b.startWhole(ctx, "health")
	if err != nil {
		return err
	}
	defer d.stop()
	for first := 0; first < healthVMs; first += 100 {
		_, err := d.applyHundred(ctx, api.KindVM+".put", func(n int) any {
			vm := compliantVM(fmt.Sprint("vm", first+n))
			vm.Power = api.PowerOn
			vm.Snapshots = &api.SnapshotSchedule{Cron: "0 3 1 1 *", KeepLast: 1}
			return vm
		})
		if err != nil {
			return err
		}
	}
	if err := d.awaitStarts(ctx); err != nil {
		return err
	}
	var seconds, ratios []float64
	var conditions []api.Condition
	for range 5 {
		begun := time.Now()
		conditions, err = d.client.Conditions(ctx, client.ConditionQuery{})
		if err != nil {
			return err
		}
		took := time.Since(begun).Seconds()
		begun = time.Now()
		if _, err := client.Resource[api.VM](d.client, api.KindVM).List(ctx, client.ListOptions{Limit: healthVMs}); err != nil {
			return err
		}
		seconds = append(seconds, took)
		ratios = append(ratios, took/time.Since(begun).Seconds())
		settle(ctx, 3*time.Second)
	}
	b.add(fmt.Sprintf("health on 10,000 VMs, with %d conditions that are not ok", len(conditions)),
		fmt.Sprintf("%.2fs (slowest %.2fs; %.1f times a list of them)", median(seconds), slices.Max(seconds), median(ratios)),
		"1s", median(seconds) <= 1)
	return diagnosisTime(ctx, b, d)
}

// diagnosisTime measures a VM that runs, one that finds no room, and the node, the pool and the cluster that all of them share.
func diagnosisTime(ctx context.Context, b *bench, d *dev) error {
	for _, o := range []struct{ kind, name string }{
		{api.KindVM, "vm0"}, {api.KindVM, fmt.Sprint("vm", healthVMs-1)}, {api.KindNode, "node1"}, {api.KindPool, "local"},
		{api.KindConfig, api.ConfigName},
	} {
		var seconds []float64
		incomplete := 0
		for range 5 {
			begun := time.Now()
			diagnosis, err := d.client.Diagnose(ctx, o.kind, "", o.name)
			if err != nil {
				return err
			}
			seconds = append(seconds, time.Since(begun).Seconds())
			incomplete += min(len(diagnosis.Missing), 1)
			settle(ctx, time.Second)
		}
		b.add(fmt.Sprintf("diagnose %s/%s among 10,000 VMs", o.kind, o.name),
			fmt.Sprintf("%.2fs (slowest %.2fs; %d incomplete)", median(seconds), slices.Max(seconds), incomplete), "1s", median(seconds) <= 1)
	}
	return nil
}

// awaitStarts returns once the number of running VMs has stopped growing.
func (d *dev) awaitStarts(ctx context.Context) error {
	for running := -1; ; {
		settle(ctx, 10*time.Second)
		status, err := d.client.Status(ctx)
		if err != nil || status.Allocation.VMsRunning == running {
			return err
		}
		running = status.Allocation.VMsRunning
	}
}
