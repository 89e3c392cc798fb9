package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/sim"
)

const (
	regionVMs     = 10
	regionDisk    = 256 * api.MiB
	regionBlock   = 256 * api.KiB // as in a store
	regionChanges = 200           // blocks of random bytes, which do not compress
)

// twoRegions runs commands against two clusters of one node, and keeps the first error.
type twoRegions struct {
	*bench
	ctx        context.Context
	east, west *dev
	err        error
}

func (r *twoRegions) cli(d *dev, into any, args ...string) {
	if r.err != nil {
		return
	}
	cmd := exec.CommandContext(r.ctx, r.binary, append(args, "-o", "json")...)
	cmd.Env = []string{"DEBVISOR_ADDR=" + strings.Join(d.addresses, ","), "DEBVISOR_CACERT=" + d.ca, "DEBVISOR_KEY=" + d.key}
	out, err := cmd.Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%v: %s", args[:2], failed.Stderr)
	} else if err == nil && into != nil {
		err = json.Unmarshal(out, into)
	}
	r.err = err
}

// scribble writes blocks of random bytes at even distances into a simulated disk.
func (r *twoRegions) scribble(d *dev, volume string, blocks int64) {
	var v api.Volume
	if r.cli(d, &v, "volume", "show", volume); r.err != nil {
		return
	}
	h, err := sim.OpenHypervisor(sim.Config{Dir: filepath.Join(r.dir, "writer"), ClusterID: v.ID})
	if r.err = err; err != nil {
		return
	}
	w, err := h.OpenDisk(r.ctx, plugins.Source{Path: filepath.Join(d.dir, "node1", "data", "pools", "local", "volumes", v.ID+".qcow2")})
	if r.err = err; err != nil {
		return
	}
	block, random := make([]byte, regionBlock), rand.NewChaCha8([32]byte{byte(blocks), byte(time.Now().Unix()), d.dir[len(d.dir)-4]})
	for i := int64(1); i < blocks && r.err == nil; i++ { // the first block has the simulator's header
		_, _ = random.Read(block) // it never fails
		_, r.err = w.WriteAt(block, i*(regionDisk/regionBlock/blocks)*regionBlock)
	}
	r.err = errors.Join(r.err, w.Close())
}

// loopbackBytes counts what has crossed the loopback interface, in both directions and with all headers.
func loopbackBytes() (n int64) {
	raw, _ := os.ReadFile("/proc/net/dev") // without it, the figure shows zero
	if _, rest, ok := strings.Cut(string(raw), "lo:"); ok {
		n, _ = strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
	}
	return n
}

// sends changes blocks in the owner's region, calls resume, and measures until the other region has them.
func (r *twoRegions) sends(figure string, owner *dev, resume func()) {
	r.scribble(owner, "vm0-root", regionChanges+1)
	began := loopbackBytes()
	resume()
	r.cli(owner, nil, "replication", "sync", "all")
	ratio := float64(loopbackBytes()-began) / float64(regionChanges*regionBlock)
	r.add(figure, fmt.Sprintf("%.3f", ratio), "1.1", ratio > 0 && ratio <= 1.1)
}

// idle is the share of a core that a cluster uses, and how many log entries it adds in a minute.
func (r *twoRegions) idle(d *dev) (percent float64, entries int) {
	settle(r.ctx, 15*time.Second)
	var first, last api.ClusterStatus
	r.cli(d, &first, "cluster", "status")
	before, err := d.usage("node1")
	settle(r.ctx, time.Minute)
	after, failed := d.usage("node1")
	r.err = errors.Join(r.err, err, failed)
	r.cli(d, &last, "cluster", "status")
	return 100 * (after.processor - before.processor).Minutes(), int(last.Index - first.Index)
}

func (r *twoRegions) signal(d *dev, s syscall.Signal) {
	pid, err := d.pid("node1")
	if err == nil {
		err = syscall.Kill(pid, s)
	}
	r.err = errors.Join(r.err, err)
}

func (r *twoRegions) timed(d *dev, args ...string) time.Duration {
	began := time.Now()
	r.cli(d, nil, args...)
	return time.Since(began)
}

func regions(ctx context.Context, b *bench) (err error) {
	r := &twoRegions{bench: b, ctx: ctx}
	if r.east, err = b.startNodes(ctx, "east", 1, "--hypervisor", "sim", "--region", "east"); err != nil {
		return err
	}
	defer r.east.stop()
	if r.west, err = b.startNodes(ctx, "west", 1, "--hypervisor", "sim", "--region", "west"); err != nil {
		return err
	}
	defer r.west.stop()
	alone, before := r.idle(r.east)
	var invite struct{ Token string }
	r.cli(r.west, &invite, "region", "invite", "--allow", "replicate,operate")
	r.cli(r.east, nil, "region", "add", "--token", invite.Token, "--allow", "replicate,operate")
	paired, after := r.idle(r.east)
	b.add("an idle peer, more CPU on the leader", fmt.Sprintf("%.2f %% of a core", paired-alone), "0.1 %", paired-alone < 0.1)
	b.add("log entries in a minute, with an idle peer and without", fmt.Sprintf("%d, %d", after, before), "the same", after <= before+1)

	var names []string
	for i := range regionVMs {
		names = append(names, fmt.Sprint("vm", i))
		r.cli(r.east, nil, "vm", "create", names[i], "--memory", "64MiB", "--disk", fmt.Sprint(regionDisk))
	}
	r.scribble(r.east, "vm0-root", regionDisk/regionBlock)
	r.cli(r.east, nil, "replication", "setup", "all", "--vms", strings.Join(names, ","), "--to", "west", "--rpo", "1h")
	r.cli(r.east, nil, "replication", "sync", "all")
	r.sends("bytes on the wire in a round, to the changed blocks", r.east, func() {})
	settle(ctx, 10*time.Second) // the standby volumes are written
	r.signal(r.east, syscall.SIGSTOP)
	forced := r.timed(r.west, "failover", "execute", "all", "--to", "west", "--force", "--yes")
	r.cli(r.west, nil, append([]string{"vm", "stop"}, names...)...)
	local := r.timed(r.west, append([]string{"vm", "start"}, names...)...)
	b.add("forced failover of 10 VMs, to their local start", fmt.Sprintf("%.2f (%d ms, %d ms)", forced.Seconds()/local.Seconds(),
		forced.Milliseconds(), local.Milliseconds()), "1.5", forced <= local*3/2)
	r.sends("bytes on the wire in a failback, to the changed blocks", r.west, func() { r.signal(r.east, syscall.SIGCONT) })
	return r.err
}
