package scsi

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/debvisor/debvisor/plugins"
)

// registered is what this host remembers of a disk. Registered says that the disk has said yes:
// whoever was killed before that does not know.
type registered struct {
	Key        uint64 `json:"key,string"`
	Registered bool   `json:"registered"`
	Boot       string `json:"boot"` // in which the key was confirmed last: no guest is known by it that began in a later one
}

// join returns the key by which the device knows this host, and registers one where that gives
// nobody back what was taken:
//
//   - While the disk has no reservation, a host that never had a key may write anyway.
//   - Otherwise nothing on this host may use the disk: neither a file system that remembers what
//     others have changed since, nor a guest of the time before.
//
// The device knows paths and no hosts. Those of iSCSI may have other names after a restart, and a key
// that is listed is no proof that this host may write. What is added is the same key: taking it takes
// it from all paths that this host ever had.
func (f *Fence) join(ctx context.Context, d Device, path string) (uint64, error) {
	release, err := f.locks.Take(ctx, "", d.ID()) // two paths may lead to one disk
	if err != nil {
		return 0, err
	}
	defer release()
	mine, err := f.remembered(d)
	if err != nil {
		return 0, err
	}
	boot, err := f.config.Processes.Boot()
	if err != nil {
		return 0, err
	}
	key, err := f.known(ctx, d, path, mine, mine.Boot != boot)
	if err != nil {
		return 0, err
	}
	return key, f.remember(d, registered{key, true, boot})
}

// known has the device know this host by all its paths, and returns by which key. booted says that
// the host was started since that was so last.
func (f *Fence) known(ctx context.Context, d Device, path string, mine registered, booted bool) (uint64, error) {
	s, err := d.State()
	switch {
	case err != nil:
		return 0, err
	case ctx.Err() != nil:
		return 0, ctx.Err() // the device may have stood still meanwhile, and know better by now
	case s.has(mine.Key):
		return mine.Key, f.confirm(d, path, s, mine.Key, booted)
	case mine.Registered || s.Type != 0:
		key, err := f.renew(path, d.ID())
		if errors.Is(err, ErrInUse) {
			err = fmt.Errorf("this node %w, and its file system is still mounted here", errShutOut)
		}
		return key, err
	}
	key, err := f.register(d, false)
	if !errors.Is(err, ErrConflict) {
		return key, err
	}
	if key, err = f.renew(path, d.ID()); errors.Is(err, ErrInUse) {
		err = errors.New("other software has registered this node with the device; stop it, then unmount the file system once")
	}
	return key, err
}

// confirm sees to it that all paths of this host have its key. One that has not gets it while nobody
// can be after this host: no guest is known by the key since the boot, and nobody was shut out. Later
// that would give back what was taken a moment ago, unless nothing here uses the disk.
func (f *Fence) confirm(d Device, path string, s State, key uint64, booted bool) error {
	err := d.Confirm(key, booted && s.Type == 0)
	if !errors.Is(err, ErrConflict) {
		return err
	}
	err = f.alone(path, d.ID(), func(d Device) error { return d.Confirm(key, true) })
	switch {
	case !errors.Is(err, ErrInUse):
		return err
	case s.Type != 0:
		return fmt.Errorf("this node %w on at least one path, and its file system is still mounted here", errShutOut)
	}
	return errors.New("this node is not registered on one of its paths, which is new; unmount the file system once, or reboot the host")
}

// renew gives this host a new key while nothing here uses the disk.
func (f *Fence) renew(path, id string) (key uint64, err error) {
	err = f.alone(path, id, func(d Device) error {
		key, err = f.register(d, true)
		return err
	})
	return key, err
}

// alone works on a disk while nothing else on this host uses it, which the kernel sees to.
func (f *Fence) alone(path, id string, work func(d Device) error) error {
	d, err := f.config.Open(path, true)
	if err != nil {
		return err
	}
	if d.ID() != id {
		return errors.Join(errors.New("it was just replaced by a different disk"), d.Close())
	}
	return errors.Join(work(d), d.Close())
}

// register draws a key, and remembers it before the device knows it: a host that does not know
// its own key could not use the disk any more.
func (f *Fence) register(d Device, replace bool) (uint64, error) {
	raw := make([]byte, 8)
	if _, err := rand.Read(raw); err != nil {
		return 0, err
	}
	mine := registered{Key: max(1, binary.BigEndian.Uint64(raw))}
	if err := f.remember(d, mine); err != nil {
		return 0, err
	}
	if err := d.Register(mine.Key, replace); err != nil {
		return 0, err
	}
	f.config.Logger.Info("registered this host with a shared disk", "disk", d.ID(), "key", fmt.Sprintf("%016x", mine.Key))
	return mine.Key, nil
}

func (f *Fence) file(d Device) string { return filepath.Join(f.config.Dir, diskName(d)+".json") }

func (f *Fence) remembered(d Device) (registered, error) {
	var mine registered
	raw, err := os.ReadFile(f.file(d))
	if errors.Is(err, fs.ErrNotExist) {
		return mine, nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &mine)
	}
	if err != nil {
		return mine, fmt.Errorf("read this host's reservation key: %w", err)
	}
	return mine, nil
}

func (f *Fence) remember(d Device, mine registered) error {
	if was, err := f.remembered(d); err == nil && was == mine {
		return nil
	}
	raw, err := json.Marshal(mine)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(f.config.Dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(f.config.Dir)
	if err != nil {
		return err
	}
	if err := errors.Join(plugins.ReplaceFile(root, diskName(d)+".json", raw), root.Close()); err != nil {
		return fmt.Errorf("save this host's reservation key: %w", err)
	}
	return nil
}
