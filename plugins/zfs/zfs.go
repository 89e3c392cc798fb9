// Package zfs stores volumes as sparse zvols, with the program zfs. It keeps these below the dataset of a pool:
//
//	volume-ID        a volume
//	volume-ID@vm-ID  a snapshot of it
//	image-ID@image   an image as a raw disk, of which volumes are clones
//	new-ID           a volume or image that is not complete; it gets its name in one step
//	…@base-ID        a snapshot that only clones need
//	deleted-ID       a deleted volume or image whose snapshots clones need
//
// ZFS cannot destroy the origin of a clone, so an origin is renamed instead, and destroyed after its last clone. Clones
// are never promoted: that would move the snapshots of one volume to another. Datasets with other names are not touched.
package zfs

import (
	"context"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Names below the dataset of a pool.
const (
	volumePrefix   = "volume-"
	imagePrefix    = "image-"
	newPrefix      = "new-"
	deletedPrefix  = "deleted-"
	basePrefix     = "@base-"
	snapshotPrefix = "@" + plugins.MomentPrefix
	imageSnapshot  = "@image"
	revertSnapshot = "@revert" // the current content, while a rollback or a copy lists its blocks
)

const (
	// blockBytes is the volblocksize, the default of OpenZFS 2.2. It is the same on all nodes, because sizes are rounded up
	// to it and a migration needs equal sizes.
	blockBytes     = 16 << 10
	newVolumeBytes = int64(api.MiB) // most that an empty zvol or a clone uses
)

// Config configures the adapter. Dir is required.
type Config struct {
	Dir     string // where this adapter alone receives and checks images
	ZFS     string // path of zfs; empty: found in PATH
	QemuImg string // path of qemu-img; empty: found in PATH
	Logger  hclog.Logger
}

// Storage keeps volumes and images in ZFS datasets. It is safe for concurrent use, and expects that no other Storage uses
// the same dataset at the same time.
type Storage struct {
	config Config
	img    plugins.QemuImg
	locks  plugins.Locks // by dataset and ID, or originsLock
}

var (
	_ plugins.Storage       = (*Storage)(nil)
	_ plugins.Volumes       = (*Storage)(nil)
	_ plugins.Transfers     = (*Storage)(nil)
	_ plugins.DiskSnapshots = (*Storage)(nil)
	_ plugins.SnapshotDiffs = (*Storage)(nil)
)

// Open needs qemu-img; zfs is looked for when a pool is used. It removes the files that a killed process left in Dir.
func Open(config Config) (*Storage, error) {
	img, err := plugins.FindQemuImg(config.QemuImg)
	if err != nil {
		return nil, err
	}
	if config.Logger == nil {
		config.Logger = hclog.NewNullLogger()
	}
	if err := plugins.RemoveReceived(config.Dir); err != nil {
		return nil, err
	}
	return &Storage{config: config, img: img}, nil
}

// pool is one dataset. Its methods take names relative to that dataset.
type pool struct {
	plugins.PoolSpec
	s    *Storage
	root string
}

func (s *Storage) open(spec plugins.PoolSpec) (*pool, error) {
	if spec.ZFS == nil {
		return nil, api.Invalid("zfs", "is required").Allow("a block with dataset").On(api.KindPool, spec.Name)
	}
	if err := spec.ZFS.Check(); err != nil {
		return nil, err.On(api.KindPool, spec.Name)
	}
	return &pool{PoolSpec: spec, s: s, root: spec.ZFS.Dataset}, nil
}

// claim opens a pool and locks objects in it.
func (s *Storage) claim(ctx context.Context, spec plugins.PoolSpec, ids ...string) (*pool, func(), error) {
	p, err := s.open(spec)
	if err != nil {
		return nil, nil, err
	}
	release, err := p.lock(ctx, ids...)
	return p, release, err
}

// lock locks objects in the order of their IDs, so that two callers cannot deadlock.
func (p *pool) lock(ctx context.Context, ids ...string) (release func(), err error) {
	var held []func()
	unlock := func() {
		for _, one := range held {
			one()
		}
	}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		var one func()
		if err = plugins.CheckID(id); err == nil {
			one, err = p.s.locks.Take(ctx, p.root, id)
		}
		if err != nil {
			unlock()
			return nil, err
		}
		held = append(held, one)
	}
	return unlock, nil
}

func (p *pool) full(name string) string { return path.Join(p.root, name) }

func (p *pool) source(name string) plugins.Source {
	return plugins.Source{Kind: plugins.SourceBlock, Path: plugins.ZvolDir + p.full(name), Format: api.FormatRaw}
}

// idOf returns the ID in a name that consists of the prefix and an ID.
func idOf(name, prefix string) (string, bool) {
	id, ok := strings.CutPrefix(name, prefix)
	return id, ok && api.IsUUID(id)
}

func nameOf(kind, id string) string {
	if kind == api.KindImage {
		return imagePrefix + id
	}
	return volumePrefix + id
}

// find returns a volume or an image, or CodeNotFound. If the dataset of the pool is missing, that is CodeUnavailable.
func (p *pool) find(ctx context.Context, kind, id string) (family, error) {
	all, err := p.list(ctx, nameOf(kind, id), 1)
	if err != nil && !missing(err) {
		return family{}, err
	}
	if found := families(all); len(found) == 1 {
		return found[0], nil
	}
	if _, err := p.properties(ctx); err != nil {
		return family{}, err
	}
	return family{}, plugins.MissingIn(p.PoolSpec, kind, id)
}

// usable is find for a caller that needs the device.
func (p *pool) usable(ctx context.Context, kind, id string) (plugins.Stored, error) {
	f, err := p.find(ctx, kind, id)
	if err != nil {
		return plugins.Stored{}, err
	}
	return p.stored(kind, id, f.dataset), p.awaitDevice(ctx, f.name)
}

func (p *pool) stored(kind, id string, d dataset) plugins.Stored {
	return plugins.Stored{Kind: kind, ID: id, SizeBytes: d.sizeBytes, UsedBytes: d.usedBytes, Source: p.source(d.name)}
}

func missing(err error) bool { return err != nil && api.CodeOf(err) == api.CodeNotFound }

// properties are those of the pool's dataset.
type properties struct {
	usedBytes, freeBytes int64
	prepared, locked     bool
}

// Zvols inherit these. Setting them on a zvol would replace its device while udev has it open. volmode=dev hides the
// guest's partitions from the host, and snapdev=visible makes snapshots readable.
const (
	volmodeSetting = "volmode=dev"
	snapdevSetting = "snapdev=visible"
)

func (p *pool) properties(ctx context.Context) (properties, error) {
	out, err := p.read(ctx, "list", "-Hp", "-o", "used,available,type,volmode,snapdev,keystatus", p.root)
	f := strings.Fields(string(out))
	if missing(err) || err == nil && (len(f) != 6 || f[2] != "filesystem") {
		return properties{}, p.noDataset()
	}
	if err != nil {
		return properties{}, err
	}
	if f[5] == "unavailable" {
		return properties{locked: true}, api.Errorf(api.CodeUnavailable, "dataset %s is locked", p.root).On(api.KindPool, p.Name).
			Do("unlock it on this node: zfs load-key -a")
	}
	n, err := parseSizes(f[:2])
	if err != nil {
		return properties{}, err
	}
	return properties{usedBytes: n[0], freeBytes: n[1], prepared: "volmode="+f[3] == volmodeSetting && "snapdev="+f[4] == snapdevSetting}, nil
}

func (p *pool) noDataset() error {
	return api.Errorf(api.CodeUnavailable, "this node has no ZFS file system %s", p.root).On(api.KindPool, p.Name).
		Do("unlock and import its zpool; if it is new, run: zfs create %s; or remove the node from the pool's nodes", p.root)
}

// prepare returns the properties, and sets those that zvols inherit unless that would change existing datasets.
func (p *pool) prepare(ctx context.Context) (properties, error) {
	have, err := p.properties(ctx)
	if err != nil || have.prepared {
		return have, err
	}
	release, err := p.s.locks.Take(ctx, p.root, originsLock)
	if err != nil {
		return have, err
	}
	defer release()
	if have, err = p.properties(ctx); err != nil || have.prepared {
		return have, err
	}
	out, err := p.read(ctx, "list", "-H", "-r", "-t", "volume", "-o", "name", p.root)
	if err != nil {
		return have, err
	}
	if len(out) > 0 {
		return have, api.Errorf(api.CodeUnavailable, "dataset %s holds zvols but lacks %s or %s", p.root, volmodeSetting, snapdevSetting).
			On(api.KindPool, p.Name).Do("use an empty dataset, or run: zfs set %s %s %s", volmodeSetting, snapdevSetting, p.root)
	}
	return have, p.change(ctx, "set", volmodeSetting, snapdevSetting, p.root)
}

// checkSpace refuses to use the pool's reserve.
func (p *pool) checkSpace(ctx context.Context, needBytes int64) error {
	have, err := p.prepare(ctx)
	if err != nil || have.freeBytes-needBytes >= p.ReserveBytes {
		return err
	}
	return api.Errorf(api.CodeLimit, "%s are free, %s are needed and %s are reserved", api.FormatSize(have.freeBytes),
		api.FormatSize(needBytes), api.FormatSize(p.ReserveBytes)).On(api.KindPool, p.Name).
		Do("free space, extend the zpool or the dataset's quota, use another pool or lower reserve_bytes")
}

// Status implements plugins.Storage. It also destroys what interrupted calls left.
func (s *Storage) Status(ctx context.Context, spec plugins.PoolSpec) (api.PoolStatus, error) {
	status := api.PoolStatus{Pool: spec.Name}
	p, err := s.open(spec)
	if err != nil {
		return status, err
	}
	have, err := p.prepare(ctx)
	if err != nil {
		status.Locked = have.locked
		return status, err
	}
	status.TotalBytes, status.FreeBytes = have.usedBytes+have.freeBytes, have.freeBytes
	p.collect(ctx, p.change)
	return status, nil
}

// List implements plugins.Storage. A zvol without a device is damaged.
func (s *Storage) List(ctx context.Context, spec plugins.PoolSpec) ([]plugins.Stored, error) {
	p, err := s.open(spec)
	if err != nil {
		return nil, err
	}
	var listed []plugins.Stored
	err = retry(ctx, listTimeout, func() (again bool, err error) { // udev may be behind, or a zvol was just destroyed
		listed, err = p.listStored(ctx)
		if !slices.ContainsFunc(listed, func(s plugins.Stored) bool { return s.Damage != "" }) {
			return false, err
		}
		_, err = p.properties(ctx) // the zvols of a locked dataset have no devices, but are not lost
		return err == nil, err
	})
	return listed, err
}

// Find implements plugins.Finder.
func (s *Storage) Find(ctx context.Context, spec plugins.PoolSpec, kind, id string) ([]plugins.Stored, error) {
	if err := plugins.CheckID(id); err != nil {
		return nil, err
	}
	p, err := s.open(spec)
	if err != nil {
		return nil, err
	}
	f, err := p.find(ctx, kind, id)
	if missing(err) {
		return nil, nil
	}
	if err == nil {
		stored := p.stored(kind, id, f.dataset)
		if _, err := os.Stat(stored.Source.Path); err == nil {
			return []plugins.Stored{stored}, nil
		}
	}
	all, err := s.List(ctx, spec) // which waits for udev, and tells a locked dataset from damage
	return slices.DeleteFunc(all, func(s plugins.Stored) bool { return s.Kind != kind || s.ID != id }), err
}

func (p *pool) listStored(ctx context.Context) ([]plugins.Stored, error) {
	all, err := p.list(ctx, "", 1)
	if missing(err) {
		return nil, p.noDataset()
	}
	if err != nil {
		return nil, err
	}
	listed := []plugins.Stored{}
	for _, f := range families(all) { // by name, so images come first
		for _, kind := range []string{api.KindImage, api.KindVolume} {
			if id, ok := idOf(f.name, nameOf(kind, "")); ok {
				stored := p.stored(kind, id, f.dataset)
				if _, err := os.Stat(stored.Source.Path); err != nil {
					stored.Damage = "the zvol has no device; check that udev runs and that the dataset's encryption key is loaded"
				}
				listed = append(listed, stored)
			}
		}
	}
	return listed, nil
}
