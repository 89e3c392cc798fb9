// Package openfiles tracks the volume files on network file systems that this host may still write to: from before a guest or
// a program opens them until the write barrier has passed after its end. The supervisor reads the same lists.
package openfiles

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/mounttable"
	"github.com/debvisor/debvisor/internal/lib/writebarrier"
)

// Config is what a Tracker needs.
type Config struct {
	Lists   writebarrier.Lists // empty: nothing is tracked
	Barrier []string           // command line
	Root    fs.FS              // of the host, for its mount table
	Log     hclog.Logger
	// Obsolete reports whether a late write to a volume no longer matters. Such a volume needs no barrier.
	Obsolete func(Volume) bool
	// Abandoned reports whether the writer of a volume no longer needs it. The barrier then continues in the name of Heir.
	Abandoned func(Volume) bool
	Heir      string
	// Drained is called when a writer has one volume less.
	Drained func(writer string)
	// Changed is called when a use begins to drain or ends. It must not block or call the Tracker.
	Changed func()
}

// Volume is a volume in a directory pool.
type Volume struct {
	ID   string
	Pool string
	Dir  string // of the pool; only Open needs it
	Run  uint64 // tells the programs of one writer apart; 0 for a guest
}

// Use is one volume of one writer: a guest, by the ID of its VM, or a program.
type Use struct {
	Volume
	Writer    string
	Draining  bool      // the writer has ended, and the barrier has not passed yet
	Since     time.Time // it has been draining
	Announced bool      // the cluster knows that it is draining

	files []writebarrier.File
	done  chan struct{}
}

// Tracker is safe for concurrent use.
type Tracker struct {
	config  Config
	life    context.Context
	stop    context.CancelFunc
	running sync.WaitGroup

	mu   sync.Mutex // guards uses, and the lists
	uses []*Use
}

// New reads the lists of an earlier agent. Their volumes count as open.
func New(config Config) (*Tracker, error) {
	t := &Tracker{config: config}
	t.life, t.stop = context.WithCancel(context.Background())
	if config.Lists == "" {
		return t, nil
	}
	lists, err := config.Lists.ReadAll()
	if err != nil {
		return nil, fmt.Errorf("read the lists of open disks: %w", err)
	}
	for writer, files := range lists {
		for _, f := range files {
			volume := Volume{ID: f.Volume, Pool: f.Pool}
			use := t.find(writer, volume)
			if use == nil {
				use = &Use{Volume: volume, Writer: writer, done: make(chan struct{})}
				t.uses = append(t.uses, use)
			}
			use.files = append(use.files, f)
		}
	}
	return t, nil
}

// Stop ends the barriers. Their volumes stay listed for the next agent.
func (t *Tracker) Stop() {
	t.mu.Lock()
	t.stop()
	t.mu.Unlock()
	t.running.Wait()
}

// Open lists volumes that a writer is about to open, unless they are on local file systems. It does not touch their servers.
func (t *Tracker) Open(writer string, volumes []Volume) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	volumes = slices.DeleteFunc(slices.Clone(volumes), func(v Volume) bool { return t.find(writer, v) != nil })
	if t.config.Lists == "" || len(volumes) == 0 {
		return nil
	}
	mounts, err := mounttable.Read(t.config.Root)
	if err != nil {
		return fmt.Errorf("read the mount table: %w", err)
	}
	uses := slices.Clone(t.uses)
	for _, v := range volumes {
		if files := filesOf(mounts, v); len(files) > 0 {
			uses = append(uses, &Use{Volume: v, Writer: writer, files: files, done: make(chan struct{})})
		}
	}
	if len(uses) == len(t.uses) {
		return nil
	}
	if err := t.save(writer, uses); err != nil {
		return err
	}
	t.uses = uses
	return nil
}

// filesOf names both formats, because only the server could say which file exists.
func filesOf(mounts mounttable.Table, v Volume) (files []writebarrier.File) {
	for _, format := range []string{api.FormatQCOW2, api.FormatRaw} {
		if f, remote := writebarrier.Locate(mounts, filepath.Join(v.Dir, "volumes", v.ID+"."+format)); remote {
			f.Volume = v.ID
			f.Pool = v.Pool
			files = append(files, f)
		}
	}
	return files
}

// Same reports whether both are the same files of the same run.
func (v Volume) Same(other Volume) bool {
	return v.ID == other.ID && v.Pool == other.Pool && v.Run == other.Run
}

func (t *Tracker) find(writer string, v Volume) *Use {
	for _, use := range t.uses {
		if use.Writer == writer && use.Same(v) && !use.Draining {
			return use
		}
	}
	return nil
}

func (t *Tracker) save(writer string, uses []*Use) error {
	var files []writebarrier.File
	for _, use := range uses {
		if use.Writer == writer {
			files = append(files, use.files...)
		}
	}
	if err := t.config.Lists.Write(writer, files); err != nil {
		return fmt.Errorf("record the open disks: %w", err)
	}
	return nil
}

// Select returns the uses that match.
func (t *Tracker) Select(match func(Use) bool) (found []Use) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, use := range t.uses {
		if match(*use) {
			found = append(found, *use)
		}
	}
	return found
}

// Drain starts the barrier for the uses that match. Their writers must have ended, or closed those volumes.
func (t *Tracker) Drain(match func(Use) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, use := range t.uses {
		if !use.Draining && match(*use) && t.life.Err() == nil {
			use.Draining = true
			use.Since = time.Now()
			t.running.Go(func() { t.drain(use) })
			t.config.Changed()
		}
	}
}

func (t *Tracker) drain(use *Use) {
	list := func() ([]writebarrier.File, error) {
		if t.config.Obsolete(use.Volume) {
			return nil, nil
		}
		if use.Writer != t.config.Heir && t.config.Abandoned(use.Volume) {
			t.bequeath(use)
		}
		return use.files, nil
	}
	complain := func(err error) {
		t.config.Log.Warn("cannot check for outstanding writes; retrying", "volume", use.ID, "pool", use.Pool, "error", err)
	}
	if writebarrier.Await(t.life, t.config.Barrier, list, complain) != nil {
		return
	}
	t.remove(use.Writer, func(other *Use) bool { return other == use })
	close(use.done)
	t.config.Drained(use.Writer)
}

// bequeath lists a use for the heir before it is removed from the list of its writer.
func (t *Tracker) bequeath(use *Use) {
	t.mu.Lock()
	writer := use.Writer
	use.Writer = t.config.Heir
	err := t.save(use.Writer, t.uses)
	if err == nil {
		err = t.save(writer, t.uses)
	}
	t.mu.Unlock()
	if err != nil {
		t.config.Log.Warn("cannot shorten a list of open disks", "error", err)
	}
	t.config.Drained(writer)
}

// MarkAnnounced sets Announced in the uses that match.
func (t *Tracker) MarkAnnounced(match func(Use) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, use := range t.uses {
		if match(*use) {
			use.Announced = true
		}
	}
}

// Forget drops the uses of a program that has flushed and closed its files.
func (t *Tracker) Forget(writer string, run uint64) {
	t.remove(writer, func(use *Use) bool { return use.Run == run })
}

func (t *Tracker) remove(writer string, match func(*Use) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := len(t.uses)
	t.uses = slices.DeleteFunc(t.uses, func(use *Use) bool { return use.Writer == writer && match(use) })
	if len(t.uses) == before {
		return
	}
	t.config.Changed()
	if err := t.save(writer, t.uses); err != nil {
		t.config.Log.Warn("cannot shorten a list of open disks", "error", err) // which only costs another barrier
	}
}

// Await blocks until the draining uses that match are drained, or ctx ends. It returns one that is not, or nil.
func (t *Tracker) Await(ctx context.Context, match func(Use) bool) *Use {
	for _, use := range t.Select(func(use Use) bool { return use.Draining && match(use) }) {
		select {
		case <-use.done:
		case <-ctx.Done():
			return &use
		}
	}
	return nil
}
