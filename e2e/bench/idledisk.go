package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	idleDiskWindows = 100    // of -window; the default then includes the writes that happen every few minutes
	idleDiskGoal    = 1.26e9 // bytes a day
)

// deviceWrites is what a block device has received.
type deviceWrites struct{ bytes, flushes float64 }

// idleDisk gives each node of an empty cluster its own ext4. Only the device shows what the file system adds to a process's writes.
func idleDisk(ctx context.Context, b *bench) (err error) {
	if os.Geteuid() != 0 {
		b.add("writes of an idle node", "not measured: loop devices need root", "", true)
		return nil
	}
	for n := range 3 {
		dir := filepath.Join(b.dir, "idledisk", fmt.Sprint("node", n+1))
		image := dir + ".ext4"
		_, failed := runAll(ctx, nil, []string{"mkdir", "-p", dir}, []string{"truncate", "-s", "4G", image},
			[]string{"mkfs.ext4", "-E", "lazy_itable_init=0,lazy_journal_init=0", image}, []string{"mount", "-o", "loop", image, dir})
		if failed != nil {
			return failed
		}
		defer func() { err = errors.Join(err, syscall.Unmount(dir, syscall.MNT_DETACH)) }()
	}
	h := b.startHosts(ctx, "idledisk", b.binary)
	defer h.stop()
	h.boot(h.join())
	h.boot(h.join())
	if h.err != nil {
		return h.err
	}
	h.check(h.voters(ctx))
	settle(ctx, time.Minute) // until the kernel has written what the setup left in its cache
	before := h.deviceWrites()
	began := time.Now()
	settle(ctx, idleDiskWindows*b.window)
	seconds := time.Since(began).Seconds()
	for i, after := range h.deviceWrites() {
		daily := (after.bytes - before[i].bytes) / seconds * (24 * time.Hour).Seconds()
		measured := fmt.Sprintf("%.2f GB a day, %.1f flushes a second", daily/1e9, (after.flushes-before[i].flushes)/seconds)
		b.add("writes to the disk of "+h.names[i], measured, fmt.Sprint(idleDiskGoal/1e9, " GB"), daily <= idleDiskGoal)
	}
	return errors.Join(h.err, ctx.Err())
}

// deviceWrites reads the counters of each node's disk; see Documentation/block/stat.rst in Linux.
func (h *hosts) deviceWrites() (all []deviceWrites) {
	const sectorsField, flushesField = 6, 15
	for _, name := range h.names {
		var stat unix.Stat_t
		h.check(unix.Stat(h.path(name), &stat))
		fields := strings.Fields(string(h.read(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev)))))
		if h.err != nil {
			return nil
		}
		sectors, _ := strconv.ParseFloat(fields[sectorsField], 64) // the kernel writes numbers
		flushes, _ := strconv.ParseFloat(fields[flushesField], 64)
		all = append(all, deviceWrites{bytes: 512 * sectors, flushes: flushes})
	}
	return all
}
