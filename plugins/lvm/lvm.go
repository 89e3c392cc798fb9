// Package lvm implements plugins.Storage and plugins.Volumes on a thin pool of
// LVM, with Debian's program lvm. What it keeps there:
//
//	volume-ID        a volume; a linked clone is a thin snapshot, which needs its origin no longer
//	image-ID         an image as a raw disk, of which volumes are thin snapshots
//	vm-ID-ID         what a volume, named last, was at a snapshot of its VM
//	new-ID           what is being made; it goes when it is made again, once its maker has ended, and a day old
//	back-ID, old-ID  a volume as it is to be, and as it was, while it is put back
//
// A volume that was made of an image has a tag of the image's name: its origin is
// another one once it was put back.
//
// Each appears and disappears in one step, by its name. All other logical
// volumes are none of ours.
package lvm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Names in a volume group.
const (
	volumePrefix = "volume-"
	imagePrefix  = "image-"
	newPrefix    = "new-"
	backPrefix   = "back-"
	formerPrefix = "old-"
)

const (
	blockBytes  = 512
	volumeHead  = int64(1 * api.MiB) // what a new thin volume takes at most
	leftoverAge = 24 * time.Hour
	sweepWait   = 100 * time.Millisecond // for an object that somebody works on

	metadataTight = 2000 // hundredths of a percent of a pool's metadata
)

// Config of the adapter. Dir is required.
type Config struct {
	Dir     string // where images are received and judged, by this adapter alone
	LVM     string // path of lvm; empty: found in PATH
	QemuImg string // path of qemu-img; empty: found in PATH
	Logger  hclog.Logger
}

// Storage keeps volumes and images in thin pools. It is safe for use from
// several goroutines.
type Storage struct {
	config Config
	img    plugins.QemuImg
	logger hclog.Logger
	makes  plugins.Locks
	making plugins.Making
}

var (
	_ plugins.Storage = (*Storage)(nil)
	_ plugins.Volumes = (*Storage)(nil)
)

// Open needs qemu-img; lvm is looked for when a pool is used. It removes what a
// process that was killed left in Dir.
func Open(config Config) (*Storage, error) {
	img, err := plugins.FindQemuImg(config.QemuImg)
	if err != nil {
		return nil, err
	}
	if config.Logger == nil {
		config.Logger = hclog.NewNullLogger()
	}
	making := plugins.Making{Dir: config.Dir}
	if err := errors.Join(plugins.RemoveReceived(config.Dir), making.Clean()); err != nil {
		return nil, err
	}
	return &Storage{config: config, img: img, logger: config.Logger, making: making}, nil
}

// pool is a thin pool.
type pool struct {
	plugins.PoolSpec
	s     *Storage
	group string
	thin  string
}

func (s *Storage) open(ctx context.Context, spec plugins.PoolSpec) (*pool, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if spec.LVM == nil || spec.LVM.VolumeGroup == "" || spec.LVM.ThinPool == "" {
		return nil, api.Invalid("lvm", "is required").Allow("volume_group and thin_pool").On(api.KindPool, spec.Name)
	}
	return &pool{PoolSpec: spec, s: s, group: spec.LVM.VolumeGroup, thin: spec.LVM.ThinPool}, nil
}

// content is what the volume group holds of the pool.
type content struct {
	total, free int64
	zeroes      bool               // a chunk is wiped before a volume gets it
	lacksDisk   bool               // the thin pool is inactive, and one of its disks is missing
	volumes     map[string]logical // by name
}

// logical is a logical volume.
type logical struct {
	bytes  int64
	used   int64
	image  string // the name of the one that it was made of, empty for none
	thin   string // the pool that it is in
	active bool
	made   time.Time
}

// look lists the volume group, and finishes what was being put back when its
// process died.
func (p *pool) look(ctx context.Context) (content, error) {
	c, err := p.list(ctx)
	if err == nil && c.lacksDisk && p.activate(ctx, p.thin, logical{}) != nil { // on LVM RAID, it can do without
		return content{}, api.Errorf(api.CodeUnavailable, "a disk of thin pool %s is missing", p.at(p.thin)).On(api.KindPool, p.Name).
			Do("attach or unlock it; see: pvs")
	}
	torn := c.torn()
	if err != nil || len(torn) == 0 {
		return c, err
	}
	for id, whole := range torn {
		err := p.change(ctx, "lvrename", p.group, whole, volumePrefix+id)
		if err != nil && !missing(err) && api.CodeOf(err) != api.CodeConflict { // somebody was faster
			return c, err
		}
	}
	return p.list(ctx)
}

func (p *pool) list(ctx context.Context) (content, error) {
	// Since 2.03.26, LVM would otherwise put its errors into the JSON report.
	const settings = `report/time_format="%s" report/binary_values_as_numeric=0 log/report_command_log=0`
	out, err := p.read(ctx, "lvs", "--reportformat", "json", "--units", "b", "--nosuffix", "--config", settings,
		"-o", "lv_name,lv_size,lv_time,lv_active,pool_lv,origin,lv_tags,data_percent,metadata_percent,zero,lv_health_status", p.group)
	if err != nil {
		return content{}, err
	}
	c, err := readContent(out, p.thin)
	if err != nil {
		return c, api.AsError(err).On(api.KindPool, p.Name)
	}
	return c, nil
}

// readContent reads what lvs says of a volume group, of one thin pool or, where
// none is named, of all: then it tells of no space.
func readContent(raw []byte, thin string) (content, error) {
	var answer struct {
		Report []struct {
			LV []struct {
				Name     string `json:"lv_name"`
				Size     string `json:"lv_size"`
				Time     string `json:"lv_time"`
				Active   string `json:"lv_active"`
				Pool     string `json:"pool_lv"`
				Origin   string `json:"origin"`
				Tags     string `json:"lv_tags"`
				Data     string `json:"data_percent"`
				Metadata string `json:"metadata_percent"`
				Zero     string `json:"zero"`
				Health   string `json:"lv_health_status"`
			} `json:"lv"`
		} `json:"report"`
	}
	if err := json.Unmarshal(raw, &answer); err != nil {
		return content{}, fmt.Errorf("parse lvm output: %w", err)
	}
	c, found := content{volumes: map[string]logical{}}, false
	for _, report := range answer.Report {
		for _, lv := range report.LV {
			size, err := strconv.ParseInt(lv.Size, 10, 64)
			if err == nil && size < 0 {
				err = strconv.ErrRange
			}
			if err != nil {
				return c, fmt.Errorf("parse lvm output for %q: %w", lv.Name, err)
			}
			seconds, _ := strconv.ParseInt(lv.Time, 10, 64) // without one it is as old as can be, and only leftovers are judged by it
			switch {
			case lv.Name == thin && lv.Pool == "":
				found, c.zeroes = true, lv.Zero == "zero"
				c.lacksDisk = lv.Health == "partial" && lv.Active != "active"
				c.total, c.free = size, size/10000*(10000-hundredths(lv.Data))
				// A pool whose metadata is full takes no more either: its last fifth
				// counts as all of the space.
				c.free = min(c.free, size/metadataTight*(10000-hundredths(lv.Metadata)))
			case lv.Pool != "" && (lv.Pool == thin || thin == ""):
				c.volumes[lv.Name] = logical{bytes: size, used: size / 10000 * hundredths(lv.Data), image: imageOf(lv.Tags, lv.Origin), thin: lv.Pool, active: lv.Active == "active", made: time.Unix(seconds, 0)}
			}
		}
	}
	if !found && thin != "" {
		return c, api.Errorf(api.CodeUnavailable, "this node's volume group has no thin pool %s", thin).
			Do("create it: lvcreate --type thin-pool -l 95%%FREE -n %s GROUP", thin)
	}
	return c, nil
}

// imageOf is the image that a volume was made of, empty for none: what a tag says
// or, of one that was made before there were tags, its origin.
func imageOf(tags, origin string) string {
	for _, name := range append(strings.Split(tags, ","), origin) {
		if id, ours := strings.CutPrefix(name, imagePrefix); ours && checkID(id) == nil {
			return name
		}
	}
	return ""
}

// hundredths reads a percentage as lvm writes it: "12.34" is 1234. What is not
// known is 0.
func hundredths(percent string) int64 {
	whole, part, _ := strings.Cut(percent, ".")
	n, err := strconv.ParseInt(whole+(part + "00")[:2], 10, 64)
	if err != nil || n < 0 {
		return 0
	}
	return min(n, 10000)
}

// Status implements plugins.Storage.
func (s *Storage) Status(ctx context.Context, spec plugins.PoolSpec) (api.PoolStatus, error) {
	status := api.PoolStatus{Pool: spec.Name}
	p, err := s.open(ctx, spec)
	if err != nil {
		return status, err
	}
	c, err := p.look(ctx)
	if err != nil {
		return status, err
	}
	status.TotalBytes, status.FreeBytes = c.total, c.free
	for _, name := range c.leftovers(time.Now(), s.making.Abandoned) {
		if err := p.sweep(ctx, name); err != nil {
			s.logger.Debug("cannot remove leftover", "pool", p.Name, "volume", name, "error", err)
		}
	}
	return status, nil
}

// checkSpace refuses what would take the pool's reserve.
func (p *pool) checkSpace(c content, need int64) error {
	if c.free-need < p.ReserveBytes {
		return api.Errorf(api.CodeLimit, "not enough space: %s free, %s needed, %s reserved", api.FormatSize(c.free), api.FormatSize(need),
			api.FormatSize(p.ReserveBytes)).On(api.KindPool, p.Name).Do("extend the thin pool, free space, use another pool or lower reserve_bytes")
	}
	return nil
}

// List implements plugins.Storage. Volumes that are not active, as after a start
// of the machine without its own service for that, are activated, and so are
// their snapshots, which copies are read from.
func (s *Storage) List(ctx context.Context, spec plugins.PoolSpec) ([]plugins.Stored, error) {
	p, err := s.open(ctx, spec)
	if err != nil {
		return nil, err
	}
	c, err := p.look(ctx)
	if err != nil {
		return nil, err
	}
	var names []string
	for name := range c.volumes {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		if !c.momentOfAny(name) {
			continue
		}
		if err := p.activate(ctx, name, c.volumes[name]); err != nil {
			s.logger.Warn("cannot activate volume snapshot", "pool", p.Name, "snapshot", name, "error", err)
		}
	}
	out := []plugins.Stored{}
	for _, kind := range []string{api.KindImage, api.KindVolume} {
		for _, name := range names {
			id, ours := strings.CutPrefix(name, prefixOf(kind))
			if !ours || checkID(id) != nil {
				continue
			}
			stored := p.stored(kind, id, c.volumes[name])
			if err := p.activate(ctx, name, c.volumes[name]); err != nil {
				stored.Damage = err.Error()
			}
			out = append(out, stored)
		}
	}
	return out, nil
}

func (p *pool) activate(ctx context.Context, name string, lv logical) error {
	if lv.active {
		return nil
	}
	return p.change(ctx, "lvchange", "--activate", "y", "--ignoreactivationskip", p.at(name))
}

func prefixOf(kind string) string {
	if kind == api.KindImage {
		return imagePrefix
	}
	return volumePrefix
}

func (p *pool) stored(kind, id string, lv logical) plugins.Stored {
	return plugins.Stored{Kind: kind, ID: id, SizeBytes: lv.bytes, UsedBytes: lv.used, Source: p.source(prefixOf(kind) + id)}
}

func (p *pool) source(name string) plugins.Source {
	return plugins.Source{Kind: plugins.SourceBlock, Path: "/dev/" + p.at(name), Format: api.FormatRaw}
}

// at is the name of a logical volume for programs.
func (p *pool) at(name string) string { return p.group + "/" + name }

// find returns what is stored under the ID, or CodeNotFound.
func (p *pool) find(ctx context.Context, kind, id string) (plugins.Stored, content, error) {
	if err := checkID(id); err != nil {
		return plugins.Stored{}, content{}, err
	}
	c, err := p.look(ctx)
	if err != nil {
		return plugins.Stored{}, c, err
	}
	lv, ok := c.volumes[prefixOf(kind)+id]
	if whole, torn := c.torn()[id]; torn && kind == api.KindVolume { // look could not give it its name
		return plugins.Stored{}, c, api.Errorf(api.CodeUnavailable, "is stored as %s, which cannot be renamed", p.at(whole)).On(kind, id).
			Do("to see why, run: lvrename %s %s %s", p.group, whole, volumePrefix+id)
	}
	if !ok {
		return plugins.Stored{}, c, api.Errorf(api.CodeNotFound, "is not in pool %s on this node", p.Name).On(kind, id)
	}
	return p.stored(kind, id, lv), c, p.activate(ctx, prefixOf(kind)+id, lv)
}

func checkID(id string) error {
	if parsed, err := uuid.Parse(id); err != nil || parsed.String() != id {
		return api.Invalid("id", "invalid value %q", id).Allow("a UUID in lower case")
	}
	return nil
}

func checkFormat(format string) error {
	if format != api.FormatQCOW2 && format != api.FormatRaw {
		return api.Invalid("format", "invalid value %q", format).Allow("qcow2, raw")
	}
	return nil
}

func roundUp(bytes int64) int64 { return (bytes + blockBytes - 1) / blockBytes * blockBytes }

// missing reports whether there is no such volume or image.
func missing(err error) bool { return err != nil && api.CodeOf(err) == api.CodeNotFound }

// make lets fill make a volume under a name that nobody asks for, and gives it
// its own. A failure leaves nothing. What a killed one left has the same name and
// goes first: the caller holds the lock of the ID, and has seen c since.
func (p *pool) make(ctx context.Context, c content, kind, id string, fill func(ctx context.Context, name string) error) error {
	if !c.zeroes { // copies leave zeros out, and guests of several tenants share the pool
		return api.Errorf(api.CodeUnavailable, "thin pool %s does not zero new chunks, so volumes could expose data from deleted volumes",
			p.at(p.thin)).
			On(api.KindPool, p.Name).Do("enable zeroing: lvchange --zero y %s", p.at(p.thin))
	}
	err := p.dropLeftovers(ctx, c, id)
	if err != nil {
		return err
	}
	temp := newPrefix + id
	done, err := p.s.making.Begin(temp)
	if err != nil {
		return err
	}
	err = fill(ctx, temp)
	if err == nil {
		err = p.change(ctx, "lvrename", p.group, temp, prefixOf(kind)+id)
	}
	if err == nil {
		done(false)
		return nil
	}
	gone := p.drop(ctx, temp)
	done(gone != nil)
	if gone != nil {
		return errors.Join(err, gone)
	}
	return err
}

// blank makes a thin volume that reads as zeros.
func (p *pool) blank(ctx context.Context, name string, bytes int64) error {
	return p.change(ctx, "lvcreate", "--yes", "--wipesignatures", "n", "--thinpool", p.thin, "--virtualsize", bytesArg(bytes), "--name", name, p.group)
}

// snapshot makes a thin snapshot: a volume that shares what another one holds
// now, and needs it no longer. It is made of the image, unless empty.
func (p *pool) snapshot(ctx context.Context, of, name, image string, have, want int64) error {
	args := []string{"--yes", "--snapshot", "--setactivationskip", "n", "--name", name}
	if image != "" {
		args = append(args, "--addtag", image)
	}
	err := p.change(ctx, "lvcreate", append(args, p.at(of))...)
	if err != nil || want <= have {
		return err
	}
	return p.extend(ctx, name, want)
}

func (p *pool) extend(ctx context.Context, name string, bytes int64) error {
	return p.change(ctx, "lvextend", "--yes", "--size", bytesArg(bytes), p.at(name))
}

func (p *pool) remove(ctx context.Context, name string) error {
	return p.change(ctx, "lvremove", "--yes", p.at(name))
}
