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
	auditWriters = 8
	freezeWait   = 10 * time.Second // after an event: two leases
)

// aged takes a furnished cluster with a large audit log through the events that could keep it from renewing leases.
func aged(ctx context.Context, b *bench) error {
	h := b.startHosts(ctx, "aged")
	defer h.stop()
	h.growAuditLog(b.auditMB * 1e6)
	h.addOldNodes("node2", "node3")
	h.furnish(b.vms)
	furnished := time.Now()
	event := func(name string, run func()) {
		h.progress(name)
		before := h.freezes()
		began := time.Now()
		run()
		took := time.Since(began).Round(time.Second)
		if h.err == nil {
			settle(ctx, freezeWait)
			frozen := h.freezes() - before
			b.add(name, fmt.Sprintf("%d frozen, %v", frozen, took), "none frozen", frozen == 0)
		}
	}
	for _, name := range h.names {
		event(fmt.Sprintf("kill and start %s, audit log of %d MB", name, h.auditBytes(name)/1e6), func() {
			h.evict(name) // flushes while the agent still runs
			h.endAgent(name, syscall.SIGKILL)
			h.evict(name)
			h.startAgent(name)
		})
	}
	event("join of a node", func() { h.boot(h.join()) })
	event("a night's backups", func() { h.night(b.vms) })
	event("deletion of the store", func() {
		for tenant := range furnishedTenants {
			h.cli("backup-policy", "delete", "nightly", "--tenant", fmt.Sprint("t", tenant), "--yes")
		}
		h.cli("backup-store", "delete", "vault", "--yes")
	})
	undisturbed := 0
	for _, i := range h.running() {
		if i.Guard == api.HALease && i.Restarts == 0 && i.StartedAt.Before(furnished) {
			undisturbed++
		}
	}
	leased := min(b.vms/10, leasedGuestsMax)
	b.add("guests with a lease that ran throughout", fmt.Sprint(undisturbed), fmt.Sprint(leased), undisturbed == leased)
	b.add("freezes, including the setup", fmt.Sprint(h.freezes()), "", false)
	b.add("audit log that the new node has fetched", fmt.Sprintf("%d MB", h.auditBytes("node4")/1e6), "", false)
	return h.err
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
