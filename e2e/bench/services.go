package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	vmsPerGroup = 20
	usualVMs    = 100
	// growthMax allows for noise above ten times the cost, for ten times the work.
	growthMax = 15
)

// groupHCL has one object of each service for a group of VMs. GROUP stands for its name.
const groupHCL = `
job "GROUP" {
  cron = "@daily"
  action {
    verb = "snapshot"
    vms  = { app = "GROUP" }
  }
}
backup_policy "GROUP" {
  vms       = { backup = "GROUP-0" }
  store     = "local"
  every     = "24h"
  keep_last = 7
}
alert_rule "GROUP" {
  metric = "vm_cpu_percent"
  vms    = { app = "GROUP" }
  above  = 99
  for    = "10m"
}
software_license "GROUP" {
  vms    = { app = "GROUP" }
  metric = "host_core"
  owned  = 1000
}
compliance_rule "GROUP" {
  vms     = { backup = "GROUP-0" }
  require = ["backup_policy"]
}
flag "GROUP" { enabled = true }
host_config "GROUP" {
  file "/etc/motd.d/GROUP" { content = "GROUP" }
}
`

// serviceViews are the requests behind the main page of each service.
func serviceViews() []string {
	return []string{"cluster", "fates", "stats/vms", "job_states", "backup_status", "alerting", "trends", "cost/report", "cost/findings",
		"licensing/software", "compliance/findings", "host_states", "replications", "prometheus/api/v1/query?query=sum(vm_cpu_percent)"}
}

// startServices starts a simulated cluster that uses every service, and a second region for it to replicate to.
func (b *bench) startServices(ctx context.Context, name string, nodes int) *twoRegions {
	r := &twoRegions{bench: b, ctx: ctx}
	if r.east, r.err = b.startNodes(ctx, name, nodes, "--hypervisor", "sim", "--region", "east"); r.err != nil {
		return r
	}
	if r.west, r.err = b.startNodes(ctx, name+"-peer", 1, "--hypervisor", "sim", "--region", "west"); r.err != nil {
		return r
	}
	r.err = errors.Join(r.east.overcommit(ctx), r.west.overcommit(ctx))
	var invite struct{ Token string }
	r.cli(r.west, &invite, "region", "invite", "--allow", "replicate,operate")
	r.cli(r.east, nil, "region", "add", "--token", invite.Token, "--allow", "replicate,operate")
	store := filepath.Join(r.east.dir, "backups")
	r.cli(r.east, nil, "backup-store", "create", "local", "--url", store, "--recovery-key-out", store+".key")
	r.cli(r.east, nil, "cost", "price-book", "create", "standard", "--currency", "EUR", "--cpu-hour", "0.012")
	r.cli(r.east, nil, "cost", "price-book", "assign", "standard", "--tenant", api.DefaultTenant)
	return r
}

func (r *twoRegions) stop() {
	r.east.stop()
	r.west.stop()
}

// grow adds running VMs with their groups. One VM of each group is backed up and replicated.
func (r *twoRegions) grow(from, to int) {
	file := filepath.Join(r.east.dir, "group.hcl")
	for first := from; first < to && r.err == nil; first += vmsPerGroup {
		text, group, vm := groupHCL, fmt.Sprint("app", first/vmsPerGroup), fmt.Sprint("vm", first)
		for n := range vmsPerGroup {
			text += fmt.Sprintf("vm \"vm%d\" {\nlabels = { app = \"GROUP\", backup = \"GROUP-%d\" }\ncpus = 1\nmemory = \"16MiB\"\n"+
				"disk \"root\" { size = \"8MiB\" }\n}\n", first+n, n)
		}
		r.err = os.WriteFile(file, []byte(strings.ReplaceAll(text, "GROUP", group)), 0o600)
		r.cli(r.east, nil, "apply", "-f", file, "--yes")
		r.cli(r.east, nil, "replication", "setup", group, "--vms", vm, "--to", "west", "--rpo", "1h")
	}
}

// viewTimes is the median time of each of the serviceViews.
func (r *twoRegions) viewTimes() (times []time.Duration, err error) {
	l, err := r.east.load(r.east.addresses[0])
	if err != nil {
		return nil, err
	}
	defer l.close()
	for _, path := range serviceViews() {
		var took []time.Duration
		for range 3 * r.turns {
			began := time.Now()
			if _, err := l.call(r.ctx, http.MethodGet, "/v1/"+path, nil); err != nil {
				return nil, err
			}
			took = append(took, time.Since(began))
		}
		times = append(times, median(took))
	}
	return times, nil
}

// footprint measures one node with 100 VMs and every service.
func footprint(ctx context.Context, b *bench) error {
	r := b.startServices(ctx, "footprint", 1)
	defer r.stop()
	if r.grow(0, usualVMs); r.err != nil {
		return r.err
	}
	if _, err := r.viewTimes(); err != nil {
		return err
	}
	percent, _ := r.idle(r.east)
	u, err := r.east.usage("node1")
	b.add("100 VMs and every service, resident", u.memory(), "150 MiB", u.resident <= 150*api.MiB)
	b.add("100 VMs and every service, share of a core", fmt.Sprintf("%.1f %%", percent), "", false)
	return errors.Join(r.err, err)
}

// reports compares the services of five nodes at 100 VMs and at 1,000, with ten times as many jobs, policies and rules.
func reports(ctx context.Context, b *bench) (err error) {
	r := b.startServices(ctx, "reports", 5)
	defer r.stop()
	var times [2][]time.Duration
	for i, sizes := range [][2]int{{0, usualVMs}, {usualVMs, 10 * usualVMs}} {
		if r.grow(sizes[0], sizes[1]); r.err != nil {
			return r.err
		}
		percent, _ := r.idle(r.east)
		if times[i], err = r.viewTimes(); err != nil {
			return err
		}
		times[i] = append(times[i], time.Duration(percent/100*float64(time.Second)))
	}
	for i, name := range append(serviceViews(), "the leader's CPU time in a second at rest") {
		small, large := times[0][i].Seconds()*1000, times[1][i].Seconds()*1000
		b.add(name, fmt.Sprintf("%.1f (%.1f to %.1f ms)", large/small, large, small), fmt.Sprint(growthMax), large <= growthMax*small)
	}
	return r.err
}
