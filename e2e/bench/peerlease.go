package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	peerSettle       = 3 * time.Second // after a node has recorded its guarantors, until they renew its lease
	powerCutRatioMax = 1.05
	bigFileVMs       = 5000
)

const pooledVMHCL = `
vm %q {
  cpus   = 1
  memory = "64MiB"
  disk "root" {
    size = "4MiB"
    pool = "nas"
  }
  %s
}
`

// sharedHosts is three hosts with a shared pool.
type sharedHosts struct {
	*hosts
	peerLeases bool
}

func (b *bench) startShared(ctx context.Context, name, binary string, peerLeases bool) sharedHosts {
	h := sharedHosts{hosts: b.startHosts(ctx, name, binary), peerLeases: peerLeases}
	h.boot(h.join())
	h.boot(h.join())
	h.check(os.MkdirAll(h.path("nas"), 0o700))
	h.cli("pool", "create", "nas", "--path", h.path("nas"), "--shared")
	h.protect()
	return h
}

// protect turns peer leases on or off, and waits for the protection.
func (h sharedHosts) protect() {
	if h.err == nil {
		_, err := h.client.Call(h.ctx, http.MethodPatch, "/v1/config/cluster", nil, map[string]bool{"peer_leases": h.peerLeases}, nil)
		h.check(err)
	}
	h.awaitProtection()
}

// awaitProtection waits until all hosts vote, can run HA guests, and have their guarantors.
func (h sharedHosts) awaitProtection() {
	unprotected := func(n api.Node) bool {
		lacksGuarantors := h.peerLeases && len(n.PeerLease.Guarantors) < len(h.names)
		return !n.Voter || n.Lease != api.NodeLive || n.Guard(api.HALease) == "" || lacksGuarantors
	}
	h.await("protected hosts", 200*time.Millisecond, func() bool {
		return !slices.ContainsFunc(listOf[api.Node](h.hosts, api.KindNode, ""), unprotected)
	})
	settle(h.ctx, peerSettle)
}

// guestOnFollower creates the only VM of the cluster.
func (h sharedHosts) guestOnFollower(name string) (guest api.Instance) {
	if h.err != nil {
		return guest
	}
	leader, err := h.leader(h.ctx)
	h.check(err)
	h.cli("node", "cordon", leader.Name)
	h.cli("vm", "create", name, "--memory", "64MiB", "--disk", "4MiB", "--pool", "nas", "--ha", "lease")
	h.cli("node", "uncordon", leader.Name)
	running := h.running()
	if len(running) != 1 || running[0].Guard != api.HALease {
		h.check(errors.New("no guest runs under a lease"))
		return guest
	}
	return running[0]
}

// powerCut returns how long a guest is down after its host has lost power. It leaves the cluster as it was.
func (h sharedHosts) powerCut(turn int) time.Duration {
	name := fmt.Sprint("guest", turn)
	guest := h.guestOnFollower(name)
	if h.err != nil {
		return 0
	}
	began := time.Now()
	h.endAgent(guest.Owner, syscall.SIGKILL)
	killIn(h.path(guest.Owner))
	h.await("the restart", 25*time.Millisecond, func() bool {
		return slices.ContainsFunc(h.running(), func(i api.Instance) bool { return i.Owner != guest.Owner })
	})
	took := time.Since(began)
	runDir := filepath.Join(h.runDir, guest.Owner)
	h.check(os.RemoveAll(runDir))
	h.check(os.Mkdir(runDir, 0o700))
	h.boot(guest.Owner)
	h.awaitProtection()
	h.cli("vm", "delete", name, "--yes")
	return took
}

// powerCuts compares a cluster with peer leases to one without, which runs -baseline if that is given.
func powerCuts(ctx context.Context, b *bench) error {
	binary := b.binary
	other := "without peer leases"
	if b.baseline != "" {
		binary = b.baseline
		other = "with -baseline"
	}
	with := b.startShared(ctx, "peers", b.binary, true)
	defer with.stop()
	without := b.startShared(ctx, "nopeers", binary, false)
	defer without.stop()
	var ours, theirs []time.Duration
	var ratios []float64
	for turn := range b.turns {
		ours = append(ours, with.powerCut(turn))
		theirs = append(theirs, without.powerCut(turn))
		if err := errors.Join(with.err, without.err); err != nil {
			return err
		}
		ratios = append(ratios, ours[turn].Seconds()/theirs[turn].Seconds())
	}
	b.add("power cut to restart, with peer leases", spreadOf(ours), "", false)
	b.add("power cut to restart, "+other, spreadOf(theirs), "", false)
	ratio := median(ratios)
	figure := fmt.Sprintf("ratio, median of %d turns", b.turns)
	b.add(figure, fmt.Sprintf("%.2f", ratio), fmt.Sprint(powerCutRatioMax), ratio <= powerCutRatioMax)
	return nil
}

func spreadOf(times []time.Duration) string {
	return fmt.Sprintf("%.2f s (%.2f to %.2f)", median(times).Seconds(), slices.Min(times).Seconds(), slices.Max(times).Seconds())
}

func pooledVMs(prefix string, count int, attribute string) string {
	var file strings.Builder
	for n := range count {
		fmt.Fprintf(&file, pooledVMHCL, fmt.Sprint(prefix, n), attribute)
	}
	return file.String()
}

// bigFile counts the freezes of HA guests while one large file is applied and its VMs start.
func bigFile(ctx context.Context, b *bench) error {
	h := b.startShared(ctx, "bigfile", b.binary, true)
	defer h.stop()
	h.apply(pooledVMs("leased", leasedGuestsMax, `ha = "lease"`))
	h.await("the guests with HA", time.Second, func() bool { return len(h.running()) == leasedGuestsMax })
	began := time.Now()
	before := h.freezes()
	h.progress("applying the file")
	h.apply(pooledVMs("vm", bigFileVMs, ""))
	h.progress("starting its VMs")
	h.await("running VMs", 5*time.Second, func() bool { return len(h.running()) == leasedGuestsMax+bigFileVMs })
	took := time.Since(began).Round(time.Second)
	settle(ctx, freezeWait)
	undisturbed := 0
	for _, i := range h.running() {
		if i.Guard == api.HALease && i.StartedAt.Before(began) {
			undisturbed++
		}
	}
	frozen := h.freezes() - before
	if h.err != nil {
		return h.err
	}
	b.add(fmt.Sprintf("a file with %d VMs, until all run", bigFileVMs), took.String(), "", false)
	b.add("freezes of guests with HA", fmt.Sprint(frozen), "0", frozen == 0)
	b.add("guests with HA that ran throughout", fmt.Sprint(undisturbed), fmt.Sprint(leasedGuestsMax), undisturbed == leasedGuestsMax)
	return nil
}
