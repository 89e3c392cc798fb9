package agent

import (
	"context"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/agent/internal/openfiles"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/writebarrier"
)

// A write to a network file system can outlive the guest or program that issued it, and would replace the data of the next
// owner. So its volume is listed before it is opened, and not handed over until the write barrier has passed.

// WriteBarrier says how the agent waits for writes that outlived their process.
type WriteBarrier struct {
	Dir     string   // on tmpfs; the supervisor's directory, if there is one
	Program []string // command line of the barrier
	Root    fs.FS    // of the host, for its mount table
}

const (
	drainWait       = 2 * time.Second           // for a barrier, before the caller is told to try again
	unguardedWriter = diskGuardPrefix + "other" // stands for the programs that do not run under the lease
)

type writes struct {
	*openfiles.Tracker
	runs atomic.Uint64 // counts programs
}

func trackWrites(a *Agent) (err error) {
	c := a.config.Writes
	config := openfiles.Config{Barrier: c.Program, Root: c.Root, Log: a.log}
	if c.Dir != "" {
		config.Lists = writebarrier.In(c.Dir)
	}
	config.Obsolete = func(v openfiles.Volume) bool { return obsoleteFile(a, v) }
	config.Abandoned = func(v openfiles.Volume) bool { return abandonedFile(a, v) }
	config.Heir = unguardedWriter
	config.Changed = func() { a.queue.add(keyWrites) }
	config.Drained = func(writer string) {
		if !isProgram(writer) {
			a.queue.add(keyInstance + writer)
		}
	}
	a.writes.Tracker, err = openfiles.New(config)
	return err
}

func isProgram(writer string) bool { return strings.HasPrefix(writer, diskGuardPrefix) }

// obsoleteFile reports whether that copy of a volume can never be used again.
func obsoleteFile(a *Agent, v openfiles.Volume) bool {
	if !a.isSynced() {
		return false
	}
	view := a.view()
	if row := volumeByID(view, v.ID); row != nil {
		return row.Pool != v.Pool && !a.records.moves(v.ID)
	}
	for r := range fsm.Replicas.By(view, "of_id", v.ID) {
		if r.Trashed && !r.Delete {
			return false
		}
	}
	return true
}

// abandonedFile reports whether a volume is in the trash or set aside. A VM that was recovered from a dead server must not wait
// for it.
func abandonedFile(a *Agent, v openfiles.Volume) bool {
	row := volumeByID(a.view(), v.ID)
	return a.isSynced() && (row == nil || row.SetAside != nil)
}

// resumeWrites takes over the lists of an earlier agent, whose programs have died with it.
func resumeWrites(ctx context.Context, a *Agent) (_ context.Context, stop func()) {
	if a.config.Witness {
		return ctx, func() {}
	}
	a.writes.Drain(func(use openfiles.Use) bool { return isProgram(use.Writer) })
	for _, use := range a.writes.Select(func(use openfiles.Use) bool { return !use.Draining }) {
		a.queue.add(keyInstance + use.Writer)
	}
	return watchPrograms(ctx, a, unguardedWriter), a.writes.Stop
}

// sharedFile adds a volume in a pool, if that is a shared directory.
func sharedFile(to []openfiles.Volume, view *fsm.View, id, pool string) []openfiles.Volume {
	p := fsm.Pools.Get(view, pool)
	if p == nil || !p.Files() || !p.SeenByAll() {
		return to
	}
	return append(to, openfiles.Volume{ID: id, Pool: pool, Dir: p.Path})
}

// sharedFiles lists those of the volumes that are in shared directories.
func sharedFiles(view *fsm.View, ids []string) (out []openfiles.Volume) {
	for pool, inPool := range byPool(view, ids) {
		for _, id := range inPool {
			out = sharedFile(out, view, id, pool)
		}
	}
	return out
}

// guestFiles lists the volumes in shared directories that the record allows a guest to write to.
func guestFiles(a *Agent, id string) []openfiles.Volume {
	view := a.view()
	one, _ := a.records.find(id)
	move := one.Move
	if move == nil {
		return sharedFiles(view, one.Volumes)
	}
	others := slices.DeleteFunc(slices.Clone(one.Volumes), func(v string) bool { return v == move.ID })
	out := sharedFiles(view, others)
	out = sharedFile(out, view, move.ID, move.From)
	return sharedFile(out, view, move.ID, move.To)
}

// openFiles must be called between writing a guest's record and letting it open more volumes.
func openFiles(a *Agent, id string) error { return a.writes.Open(id, guestFiles(a, id)) }

// reopenFiles is openFiles for a start, which an earlier write to the same disks must not overtake.
func reopenFiles(ctx context.Context, a *Agent, id string) error {
	if err := awaitWrites(ctx, a, id); err != nil {
		return &waitingError{err.Error()}
	}
	return openFiles(a, id)
}

// followWrites keeps the list of a guest current: it adds the volumes of one that an earlier release started, and drains
// those that it no longer has open. lost is the error of the look.
func followWrites(ctx context.Context, a *Agent, s *sight, lost error) {
	if lost != nil {
		return
	}
	if s.executing() {
		open := guestFiles(a, s.id)
		if err := a.writes.Open(s.id, open); err != nil {
			a.log.Warn("cannot record the open disks of a VM", "id", s.id, "error", err)
		}
		if a.isSynced() { // an old replica may lack a volume
			a.writes.Drain(func(use openfiles.Use) bool { return use.Writer == s.id && !slices.ContainsFunc(open, use.Same) })
		}
		return
	}
	isOpen := func(use openfiles.Use) bool { return use.Writer == s.id && !use.Draining }
	if len(a.writes.Select(isOpen)) == 0 || a.fresh(ctx, s.id) != nil {
		return
	}
	_, arriving := a.arrivals.find(s.id)
	if now, err := a.look(s.id); err == nil && !now.executing() && !arriving {
		a.writes.Drain(isOpen)
	}
}

// drainGuest returns CodeUnavailable while a write to the disks of a VM can still arrive. Its guest must have ended.
func drainGuest(ctx context.Context, a *Agent, id string) error {
	a.writes.Drain(func(use openfiles.Use) bool { return use.Writer == id })
	return awaitWrites(ctx, a, id)
}

// awaitWrites waits briefly for the barriers of a VM's earlier guests, and of programs that had its disks.
func awaitWrites(ctx context.Context, a *Agent, id string) error {
	var volumes []string
	view := a.view()
	if vm := vmByID(view, id); vm != nil {
		volumes = volumeIDs(view, vm)
	}
	matches := func(use openfiles.Use) bool {
		return use.Draining && (use.Writer == id || slices.Contains(volumes, use.ID))
	}
	if len(a.writes.Select(matches)) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, drainWait)
	defer cancel()
	var left *openfiles.Use
	a.apart(func() { left = a.writes.Await(ctx, matches) })
	if left == nil {
		return nil
	}
	return api.Errorf(api.CodeUnavailable, "waiting for pool %s to confirm the last writes of node %s", left.Pool, a.config.Name)
}

// mayWrite reports whether a guest of the VM has files open, or a write outstanding.
func mayWrite(a *Agent, id string) bool {
	return len(a.writes.Select(func(use openfiles.Use) bool { return use.Writer == id })) > 0
}

// writesLeftOpen reports whether a write can still arrive at a disk that was detached from a VM.
func writesLeftOpen(a *Agent, row *api.Instance) bool {
	detached := func(use openfiles.Use) bool {
		return slices.ContainsFunc(row.LeftOpen, func(l api.LeftOpen) bool { return l.Volume == use.ID }) &&
			(use.Writer == row.Name || use.Draining)
	}
	return len(a.writes.Select(detached)) > 0
}

// volumeFile finds the ID in the path of a volume, also within the options of a QEMU program. Temporary files do not match.
var volumeFile = regexp.MustCompile(`/volumes/([0-9a-f-]{36})\.(?:qcow2|raw)(?:$|[,"])`)

// watchPrograms lists the volumes that a program writes to while it runs, and drains them if it fails or is killed.
// It refuses to start a program on a volume that another node may still write to, or that cannot be announced.
func watchPrograms(ctx context.Context, a *Agent, writer string) context.Context {
	return writebarrier.WithHook(ctx, func(args []string) (func(bool), error) {
		run := a.writes.runs.Add(1)
		view := a.view()
		for _, named := range sharedFiles(view, namedBy(args)) {
			if err := checkOthersWrites(view, a.config.Name, volumeByID(view, named.ID)); err != nil {
				return nil, err
			}
		}
		volumes := sharedFiles(view, writtenBy(args))
		for i := range volumes {
			volumes[i].Run = run
		}
		if err := a.writes.Open(writer, volumes); err != nil {
			return nil, err
		}
		if err := announceProgram(ctx, a, run); err != nil {
			a.writes.Forget(writer, run)
			return nil, err
		}
		exited := func(failed bool) {
			if failed {
				a.writes.Drain(func(use openfiles.Use) bool { return use.Run == run })
			} else {
				a.writes.Forget(writer, run)
			}
		}
		return exited, nil
	})
}

// writtenBy returns the IDs of the volumes that a program may write to.
func writtenBy(args []string) []string {
	switch {
	case slices.Contains(args, "measure"):
		return nil
	case slices.Contains(args, "convert"):
		return namedBy(args[len(args)-1:]) // the target
	}
	return namedBy(args)
}

// namedBy returns the IDs of the volumes that a program may write to or copy.
func namedBy(args []string) (ids []string) {
	if slices.Contains(args, "info") || slices.Contains(args, "--read-only") {
		return nil
	}
	for _, arg := range args {
		for _, match := range volumeFile.FindAllStringSubmatch(arg, -1) {
			ids = union(ids, match[1:])
		}
	}
	return ids
}

// awaitPrograms waits briefly for the barriers of failed programs, so that a retry on this node follows their last writes.
func awaitPrograms(ctx context.Context, a *Agent, writer string) {
	ctx, cancel := context.WithTimeout(ctx, drainWait)
	defer cancel()
	a.writes.Await(ctx, func(use openfiles.Use) bool { return use.Writer == writer })
}
