// Package scsi shuts lost hosts out of a disk that several hosts share, such as a LUN of a SAN, by
// persistent reservations of SCSI-3. It is plugins.DeviceFencing for shared directories whose file
// system lies on such a disk.
//
// Each host registers a key of its own. The first host that is shut out loses its key, and from
// then on the disk takes writes from hosts with a key only. See docs/adr/0016.
package scsi

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Volumes finds the file of a volume, or CodeNotFound.
type Volumes interface {
	Volume(ctx context.Context, pool plugins.PoolSpec, id string) (plugins.Stored, error)
}

// Config is what a Fence is made of.
type Config struct {
	Dir       string                                        // where this host remembers its keys; made when it is needed
	Volumes   Volumes                                       // of the pools
	Open      func(path string, alone bool) (Device, error) // nil: OpenDisk
	Processes Processes                                     // nil: those of this machine
	Logger    hclog.Logger                                  // nil: silent
}

// Fence shuts hosts out of the disks below pools. It is safe for use from several goroutines.
type Fence struct {
	config Config
	locks  plugins.Locks
	ended  sync.Map // keys that were taken, and whose hosts have nothing under way any more; one for each lost host
}

// lastsAtMost is how long a disk may be at a write of a host whose key another node took: whether that
// node's request has ended it nobody else can see. The half second that failover.md assumes of a disk
// is too short here, for a request that hangs is the sign of one that takes its time. An agent gives
// all of a fence half a minute.
const lastsAtMost = 20 * time.Second

var _ plugins.DeviceFencing = (*Fence)(nil)

// New makes a Fence. It touches nothing.
func New(config Config) *Fence {
	if config.Open == nil {
		config.Open = OpenDisk
	}
	if config.Processes == nil {
		config.Processes = HostProcesses("/proc")
	}
	if config.Logger == nil {
		config.Logger = hclog.NewNullLogger()
	}
	return &Fence{config: config}
}

// errShutOut is of a host whose key was taken.
var errShutOut = errors.New("was fenced")

// Enter implements plugins.DeviceFencing.
func (f *Fence) Enter(ctx context.Context, pool plugins.PoolSpec) error {
	err := f.on(ctx, pool, func(d Device) error {
		_, err := f.join(ctx, d, pool.Device)
		return err
	})
	if !errors.Is(err, errShutOut) {
		return nil
	}
	return api.Errorf(api.CodeUnavailable, "this node was fenced from %s, but its file system is still mounted", pool.Device).
		On(api.KindPool, pool.Name).
		Do("reboot the host; or unmount the file system, wait a minute and mount it again")
}

// CheckFencing implements plugins.Fencing.
func (f *Fence) CheckFencing(ctx context.Context, pool plugins.PoolSpec) error {
	return f.with(ctx, pool, func(d Device, _ uint64) error {
		s, err := d.State()
		if err == nil {
			err = s.foreign()
		}
		return refused(pool, err)
	})
}

// with works on the device below a pool once this host is registered there.
func (f *Fence) with(ctx context.Context, pool plugins.PoolSpec, work func(d Device, mine uint64) error) error {
	return f.on(ctx, pool, func(d Device) error {
		mine, err := f.join(ctx, d, pool.Device)
		if err != nil {
			return refused(pool, err)
		}
		held, err := d.Holds(pool.Path)
		if err != nil {
			return fmt.Errorf("stat %s: %w", pool.Path, err)
		}
		if !held {
			return api.Errorf(api.CodeUnavailable, "the file system at %s is not on device %s", pool.Path, pool.Device).On(api.KindPool, pool.Name).
				Do("specify the whole disk or multipath map that holds the file system")
		}
		return work(d, mine)
	})
}

// refused is nil if err is.
func refused(pool plugins.PoolSpec, err error) error {
	if err == nil {
		return nil
	}
	return api.Errorf(api.CodeUnavailable, "device %s cannot be used for fencing: %v", pool.Device, err).On(api.KindPool, pool.Name)
}

// on opens the device below a pool and works on it, alone in this process. Whoever asked may go
// before a device that does not answer: the kernel cannot break such a request off, and until it
// has ended nobody else asks that device. So work has to look at ctx before it changes anything.
func (f *Fence) on(ctx context.Context, pool plugins.PoolSpec, work func(d Device) error) error {
	release, err := f.locks.Take(ctx, pool.Device, "")
	if err != nil {
		return unanswered(pool)
	}
	if ctx.Err() != nil {
		release()
		return unanswered(pool)
	}
	done := make(chan error, 1)
	go func() {
		defer release()
		d, err := f.config.Open(pool.Device, false)
		if err != nil {
			done <- api.Errorf(api.CodeUnavailable, "device %s cannot be used for fencing: %v", pool.Device, err).On(api.KindPool, pool.Name).
				Do("specify a SCSI disk that supports persistent reservations and is visible to all nodes of the pool")
			return
		}
		done <- errors.Join(work(d), d.Close())
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return unanswered(pool)
	}
}

func unanswered(pool plugins.PoolSpec) error {
	return api.Errorf(api.CodeUnavailable, "device %s is not responding", pool.Device).On(api.KindPool, pool.Name)
}

// holder is a process that has a volume open: the disk knows it by the key of its host.
type holder struct {
	key     uint64
	disk    string
	process string
}

func (h holder) String() string { return fmt.Sprintf("%016x.%s.%s", h.key, h.disk, h.process) }

var holderName = regexp.MustCompile(`^([0-9a-f]{16})\.([0-9a-f]{8})\.([0-9a-f-]{8}\.[0-9]+\.[0-9]+)$`)

func parseHolder(name string) (holder, error) {
	parts := holderName.FindStringSubmatch(name)
	if parts == nil {
		return holder{}, api.Invalid("holders", "has %q", name).Allow("names reported by the device")
	}
	key, err := strconv.ParseUint(parts[1], 16, 64)
	return holder{key: key, disk: parts[2], process: parts[3]}, err
}

// diskName is short for the ID of a device.
func diskName(d Device) string {
	sum := sha256.Sum256([]byte(d.ID()))
	return hex.EncodeToString(sum[:4])
}

// Holders implements plugins.Fencing, for the processes of this host: another one registers with
// a key that this host does not know.
func (f *Fence) Holders(ctx context.Context, pool plugins.PoolSpec, volumes []string) (map[string][]string, error) {
	out := map[string][]string{}
	err := f.with(ctx, pool, func(d Device, mine uint64) error {
		for _, id := range volumes {
			volume, err := f.config.Volumes.Volume(ctx, pool, id)
			if err != nil {
				return err
			}
			using, err := f.config.Processes.Using(volume.Source.Path)
			if err != nil {
				return fmt.Errorf("find the clients of volume %s: %w", id, err)
			}
			out[id] = nil
			for _, process := range using {
				out[id] = append(out[id], holder{mine, diskName(d), process}.String())
			}
		}
		return nil
	})
	if err != nil {
		return nil, err // out may be written to yet
	}
	return out, nil
}

// ShutOut implements plugins.Fencing. The reservation comes first: a host without a key could
// write as long as there is none.
func (f *Fence) ShutOut(ctx context.Context, pool plugins.PoolSpec, _, holders []string) error {
	var all []holder
	for _, name := range holders {
		h, err := parseHolder(name)
		if err != nil {
			return err
		}
		all = append(all, h)
	}
	if len(all) == 0 {
		return nil
	}
	var keys []uint64
	err := f.with(ctx, pool, func(d Device, mine uint64) (err error) {
		if keys, err = f.keysOf(all, diskName(d), mine); err == nil {
			err = f.preempt(ctx, d, mine, keys)
		}
		return refused(pool, err)
	})
	if err != nil {
		return err // keys may be written to yet
	}
	if err := f.outlast(ctx, keys); err != nil {
		return api.Errorf(api.CodeUnavailable, "another node has fenced the host from device %s, and its last writes may still be in flight",
			pool.Device).On(api.KindPool, pool.Name)
	}
	f.config.Logger.Info("fenced hosts from shared disk", "pool", pool.Name, "device", pool.Device, "holders", holders)
	return nil
}

// outlast waits until the last writes have ended of hosts whose keys others took.
func (f *Fence) outlast(ctx context.Context, keys []uint64) error {
	unsure := slices.DeleteFunc(slices.Clone(keys), func(key uint64) bool { _, ended := f.ended.Load(key); return ended })
	if len(unsure) == 0 {
		return nil
	}
	wait := time.NewTimer(lastsAtMost)
	defer wait.Stop()
	select {
	case <-wait.C:
	case <-ctx.Done():
		return ctx.Err()
	}
	for _, key := range unsure {
		f.ended.Store(key, true)
	}
	return nil
}

// keysOf is the keys that have to go. A guest that this very host had, and that is gone, needs
// none: a machine may have been started again before anybody had shut it out.
func (f *Fence) keysOf(all []holder, disk string, mine uint64) ([]uint64, error) {
	var keys []uint64
	for _, h := range all {
		switch {
		case h.disk != disk:
			return nil, errors.New("it is not the disk that the failed VM had open")
		case h.key != mine:
			keys = append(keys, h.key)
		case f.config.Processes.Lives(h.process):
			return nil, errors.New("the VM is running on this node, which cannot fence itself")
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys), nil
}

// preempt takes keys from whoever has them, and returns once the device says that it takes
// writes of registered hosts only, and that those are none. Once nobody waits for it any more it takes
// nothing: the host may be back, and have guests.
func (f *Fence) preempt(ctx context.Context, d Device, mine uint64, keys []uint64) error {
	s, err := d.State()
	if err == nil {
		err = ctx.Err()
	}
	if err == nil && s.Type == 0 {
		if err = d.Reserve(mine); err == nil {
			s, err = d.State()
		}
	}
	if err == nil {
		err = s.foreign()
	}
	if err != nil {
		return err
	}
	for _, key := range keys {
		if !s.has(key) {
			continue
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		switch err := d.Preempt(mine, key); {
		case err == nil:
			f.ended.Store(key, true)
		case !errors.Is(err, ErrConflict): // another node was faster, or this one was shut out
			return err
		}
	}
	if s, err = d.State(); err != nil {
		return err
	}
	left := slices.DeleteFunc(slices.Clone(keys), func(key uint64) bool { return !s.has(key) })
	switch {
	case !s.has(mine):
		return errors.New("this node has itself been fenced")
	case s.Type != AllRegistrants:
		return errors.New("its reservation is gone")
	case len(left) > 0:
		return fmt.Errorf("%d hosts are still registered after fencing", len(left))
	}
	return nil
}
