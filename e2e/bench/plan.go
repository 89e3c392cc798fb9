package main

import (
	"context"
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const planSamples = 41

// plannedEdits each change a label. The VM vm0 runs, and all others are off.
var plannedEdits = []struct {
	title, vm string
	plan      bool
	ratioMax  float64
}{
	{"plan an edit of a running VM", "vm0", true, 2},
	{"plan an edit of a stopped VM", "vm1", true, 2},
	{"edit a VM without a plan", "vm1", false, 1.1},
}

// planTime compares the binary with the one of -baseline, or else only reports its own times.
func planTime(ctx context.Context, b *bench) error {
	own, err := editTimes(ctx, b, "plan")
	if err != nil {
		return err
	}
	var earlier []float64
	if b.baseline != "" {
		binary := b.binary
		b.binary = b.baseline
		earlier, err = editTimes(ctx, b, "plan-baseline")
		b.binary = binary
		if err != nil {
			return err
		}
	}
	for i, edit := range plannedEdits {
		title := edit.title + " among 10,000 VMs"
		if earlier == nil {
			b.add(title, fmt.Sprintf("%.1f ms", own[i]), "", true)
			continue
		}
		ratio := own[i] / earlier[i]
		b.add(title, fmt.Sprintf("%.1f ms, %.2f times the baseline", own[i], ratio), fmt.Sprint(edit.ratioMax, " times"), ratio <= edit.ratioMax)
	}
	return nil
}

// editTimes returns the median milliseconds of plannedEdits in a new cluster.
func editTimes(ctx context.Context, b *bench, name string) (medians []float64, _ error) {
	d, err := b.startWhole(ctx, name)
	if err != nil {
		return nil, err
	}
	defer d.stop()
	for first := 0; first < healthVMs; first += 100 {
		_, err := d.applyHundred(ctx, api.KindVM+".put", func(n int) any {
			vm := compliantVM(fmt.Sprint("vm", first+n))
			if first+n == 0 {
				vm.Power = api.PowerOn
			}
			return vm
		})
		if err != nil {
			return nil, err
		}
	}
	settle(ctx, 10*time.Second)
	vms := client.Resource[api.VM](d.client, api.KindVM)
	for _, edit := range plannedEdits {
		var samples []float64
		for n := range planSamples {
			vm, _, err := vms.Get(ctx, api.DefaultTenant, edit.vm, client.ReadOptions{})
			if err != nil {
				return nil, err
			}
			vm.Labels["sample"] = fmt.Sprint(n)
			var options []client.Option
			if edit.plan {
				options = append(options, client.AsPlan(new(api.Plan)))
			}
			begun := time.Now()
			if _, err := vms.Put(ctx, vm, options...); err != nil {
				return nil, err
			}
			samples = append(samples, 1000*time.Since(begun).Seconds())
		}
		medians = append(medians, median(samples))
	}
	return medians, nil
}
