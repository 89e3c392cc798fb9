package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
)

const (
	auditWriters  = 8
	freezeWait    = 10 * time.Second // after an event: two leases
	agentsDownFor = 20 * time.Second // four leases
)

// agedCluster is a furnished cluster with a large audit log.
type agedCluster struct {
	*hosts
	b         *bench
	furnished time.Time
}

func (b *bench) startAged(ctx context.Context, name, binary string, peerLeases bool) agedCluster {
	h := b.startHosts(ctx, name, binary)
	h.growAuditLog(b.auditMB * 1e6)
	h.addOldNodes("node2", "node3")
	if peerLeases {
		sharedHosts{hosts: h, peerLeases: true}.protect()
	}
	h.furnish(b.vms)
	return agedCluster{hosts: h, b: b, furnished: time.Now()}
}

// event reports how many guests froze during run, or soon after it.
func (c agedCluster) event(name string, run func()) {
	c.progress(name)
	before := c.freezes()
	began := time.Now()
	run()
	took := time.Since(began).Round(time.Second)
	if c.err == nil {
		settle(c.ctx, freezeWait)
		frozen := c.freezes() - before
		c.b.add(name, fmt.Sprintf("%d frozen, %v", frozen, took), "none frozen", frozen == 0)
	}
}

// restartAgents ends one agent at a time, and starts it with a cold page cache.
func (c agedCluster) restartAgents(verb string, signal syscall.Signal) {
	for _, name := range c.names {
		c.event(fmt.Sprintf("%s %s, audit log of %d MB", verb, name, c.auditBytes(name)/1e6), func() {
			c.evict(name) // flushes while the agent still runs
			c.endAgent(name, signal)
			c.evict(name)
			c.startAgent(name)
		})
	}
}

func (c agedCluster) reportGuests() {
	undisturbed, restarted := 0, 0
	for _, i := range c.running() {
		if i.Restarts > 0 {
			restarted++
		}
		if i.Guard == api.HALease && i.StartedAt.Before(c.furnished) {
			undisturbed++
		}
	}
	leased := min(c.b.vms/10, leasedGuestsMax)
	c.b.add("guests with a lease that ran throughout", fmt.Sprint(undisturbed), fmt.Sprint(leased), undisturbed == leased)
	c.b.add("guests that restarted, including the setup", fmt.Sprint(restarted), "0", restarted == 0)
	c.b.add("freezes, including the setup", fmt.Sprint(c.freezes()), "", false)
}

// aged takes such a cluster through the events that could keep it from renewing leases.
func aged(ctx context.Context, b *bench) error {
	c := b.startAged(ctx, "aged", b.binary, b.peerLeases)
	defer c.stop()
	c.restartAgents("kill and start", syscall.SIGKILL)
	c.event("join of a node", func() { c.boot(c.join()) })
	c.event("a night's backups", func() { c.night(b.vms) })
	c.event("deletion of the store", func() {
		for tenant := range furnishedTenants {
			c.cli("backup-policy", "delete", "nightly", "--tenant", fmt.Sprint("t", tenant), "--yes")
		}
		c.cli("backup-store", "delete", "vault", "--yes")
	})
	c.reportGuests()
	b.add("audit log that the new node has fetched", fmt.Sprintf("%d MB", c.auditBytes("node4")/1e6), "", false)
	return c.err
}

// upgraded has the last release build such a cluster, and follows the upgrade guide. As on real hosts, the old supervisors keep running.
func upgraded(ctx context.Context, b *bench) error {
	if b.baseline == "" {
		fmt.Println("  skipped: it requires -baseline")
		return nil
	}
	c := b.startAged(ctx, "upgrade", b.baseline, false)
	defer c.stop()
	c.cli("backup", "create", "vm0", "--tenant", "t0", "--store", "vault", "--name", "before-upgrade")
	c.useBinary(b.binary)
	c.restartAgents("upgrade of", syscall.SIGTERM)
	c.event("activation", func() { c.cli("upgrade", "activate", "--yes") })
	c.event("a night's backups", func() { c.night(b.vms) })
	c.event("restore of an earlier backup", func() { c.cli("backup", "restore", "before-upgrade", "--tenant", "t0", "--name", "restored") })
	c.event("round of a standby", func() { c.cli("standby", "sync", "vm1", "--tenant", "t0") })
	c.event("verification of the audit log", func() { c.cli("audit", "verify") })
	c.restartAgents("kill and start", syscall.SIGKILL)
	c.turnOnPeerLeases()
	c.event(fmt.Sprint("all agents down for ", agentsDownFor), c.stopAllAgents)
	c.reportGuests()
	return c.err
}

// turnOnPeerLeases replaces the old supervisors, as cluster setup-ha does on hosts with systemd.
func (c agedCluster) turnOnPeerLeases() {
	c.event("peer leases with the old supervisors", func() { c.cli("cluster", "set", "--peer-leases") })
	for _, name := range c.names {
		c.event("drain and new supervisor of "+name, func() {
			c.cli("node", "drain", name)
			c.endAgent(name, syscall.SIGTERM)
			c.endSupervisor(name)
			c.boot(name)
			c.cli("node", "uncordon", name)
		})
	}
	sharedHosts{hosts: c.hosts, peerLeases: true}.awaitProtection()
}

func (c agedCluster) stopAllAgents() {
	for _, name := range c.names {
		c.endAgent(name, syscall.SIGKILL)
	}
	settle(c.ctx, agentsDownFor)
	for _, name := range c.names {
		c.agents[name] = c.spawn(name, "agent")
	}
	for _, name := range c.names {
		c.awaitAgent(name)
	}
}

// addOldNodes gives new nodes a copy of the audit log, which is quicker than letting them fetch it.
func (h *hosts) addOldNodes(names ...string) {
	h.endAgent("node1", syscall.SIGTERM)
	for _, name := range names {
		h.check(exec.CommandContext(h.ctx, "dd", "bs=8M", "oflag=dsync", "if="+h.auditLog("node1"), "of="+h.path(name+".db")).Run())
	}
	h.startAgent("node1")
	for range names {
		h.boot(h.join())
	}
	for _, name := range names {
		h.endAgent(name, syscall.SIGTERM)
		h.check(os.Rename(h.path(name+".db"), h.auditLog(name)))
		h.startAgent(name)
	}
}

func (h *hosts) auditLog(name string) string { return h.path(name, "data", "journal.db") }

func (h *hosts) auditBytes(name string) int64 {
	var stat unix.Stat_t
	h.check(unix.Stat(h.auditLog(name), &stat))
	return stat.Blocks * 512
}

// growAuditLog edits VMs whose definitions do not compress.
func (h *hosts) growAuditLog(size int64) {
	h.progress("writing the audit log")
	l, err := h.load(h.addresses[0])
	if err != nil {
		h.check(err)
		return
	}
	defer l.close()
	for n := range auditWriters {
		h.apply(fmt.Sprintf("vm \"old%d\" {\ncpus = 1\nmemory = \"64MiB\"\npower = \"off\"\n}\n", n))
	}
	h.await("the audit log", 0, func() bool {
		var writers errgroup.Group
		for n := range auditWriters {
			writers.Go(func() error {
				noise := make([]byte, 45_000)
				_, _ = rand.Read(noise) // it never fails
				body := fmt.Sprintf(`{"cloud_init": {"user_data": "#!/bin/sh\n# %s"}}`, base64.StdEncoding.EncodeToString(noise))
				return l.decode(h.ctx, http.MethodPatch, fmt.Sprint("/v1/vms/old", n), body, &struct{}{})
			})
		}
		h.check(writers.Wait())
		return h.auditBytes("node1") >= size
	})
}

// evict drops a node's audit log, Raft log and snapshots from the page cache.
func (h *hosts) evict(name string) {
	h.check(filepath.WalkDir(h.path(name, "data"), func(path string, _ fs.DirEntry, _ error) error {
		if base := filepath.Base(path); base == "sim" || base == "pools" {
			return fs.SkipDir
		}
		if ext := filepath.Ext(path); ext != ".db" && ext != ".bin" {
			return nil
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
	}))
}

// freezes counts how often the supervisors have frozen a guest.
func (h *hosts) freezes() (count int) {
	for _, name := range h.names {
		count += bytes.Count(h.read(h.path(name, "supervisor.log")), []byte("freezing VM")) // foreign text: only its log has this
	}
	return count
}
