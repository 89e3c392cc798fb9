package disk

import (
	"bytes"
	"context"
	"crypto/md5" //nolint:gosec // the format uses it
	"errors"
	"hash/maphash"
	"math/bits"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// The layout of a VMA, the backup format of Proxmox VE.
const (
	vmaBlobNamesAt    = 2044
	vmaBlobsAt        = 3068
	vmaDevicesAt      = 4096
	vmaSlots          = 256 // of each of these tables
	vmaFixedBytes     = 12288
	vmaHeaderBytesMax = 4 << 20
	vmaClustersAt     = 40 // in the header of an extent
	vmaBlockBytes     = 4 << 10
	vmaClusterBytes   = 64 << 10
	vmaMemory         = "vmstate" // the device for saved memory, whose size is an estimate
)

// ErrNoArchive says that a file is not a VMA.
var ErrNoArchive = errors.New("not a VMA")

// Archive is a backup of Proxmox VE. It supports one copy at a time.
type Archive struct {
	Compression string
	Blobs       map[string][]byte // configuration files by name
	Devices     [vmaSlots]Device  // by number; an unused one has no size

	file        *file
	uuid        []byte
	headerBytes int64
}

// Device is a disk in an Archive.
type Device struct {
	Name      string // e.g. drive-scsi0
	SizeBytes int64
}

// Need says which data of a device a copy passes on.
type Need int

// A device's data is skipped, copied from the checkpoint on, or copied whole.
const (
	NeedNone Need = iota
	NeedRest
	NeedAll
)

// OpenArchive reads the header of a VMA, which may be compressed.
func OpenArchive(ctx context.Context, name string, content Content) (_ *Archive, err error) {
	defer guard(&err)
	f := &file{name: name, content: content}
	defer f.close()
	head, err := f.detect(ctx)
	switch {
	case err != nil:
		return nil, err
	case !has(head, "VMA\x00"):
		return nil, ErrNoArchive
	case len(head) < vmaFixedBytes:
		return nil, f.incomplete()
	}
	a := &Archive{Compression: f.compression, Blobs: map[string][]byte{}, file: f, uuid: head[8:24], headerBytes: int64(be.Uint32(head[56:]))}
	blobsAt := int64(be.Uint32(head[48:]))
	blobsEnd := blobsAt + int64(be.Uint32(head[52:]))
	if blobsAt < vmaFixedBytes || blobsEnd > a.headerBytes || a.headerBytes > vmaHeaderBytesMax {
		return nil, f.damaged("invalid VMA header")
	}
	header, err := f.bytes(ctx, 0, a.headerBytes)
	switch {
	case err != nil:
		return nil, err
	case !vmaIntact(header, 32):
		return nil, f.damaged("the header does not match its checksum")
	case be.Uint32(header[4:]) != 1:
		return nil, f.refuse("has VMA version %d", be.Uint32(header[4:])).Do("unpack it with vma extract, then import its qemu-server.conf")
	case f.compression == "" && (f.size()-a.headerBytes)%sectorBytes != 0:
		return nil, f.incomplete()
	}
	return a, a.readTables(header, header[blobsAt:blobsEnd])
}

func (a *Archive) readTables(header, blobs []byte) (err error) {
	const nameBytesMax = 255
	blob := func(pointerAt int) []byte {
		rest := blobs[min(int64(be.Uint32(header[pointerAt:])), int64(len(blobs))):]
		if len(rest) < 2 || int(le.Uint16(rest)) > len(rest)-2 { // the only little-endian number of the format
			err = a.file.damaged("invalid VMA header")
			return nil
		}
		return rest[2:][:le.Uint16(rest)]
	}
	name := func(pointerAt int) string {
		p := blob(pointerAt)
		return strings.TrimRight(string(p[:min(len(p), nameBytesMax)]), "\x00")
	}
	for i := range vmaSlots {
		if be.Uint32(header[vmaBlobNamesAt+4*i:]) != 0 && be.Uint32(header[vmaBlobsAt+4*i:]) != 0 {
			a.Blobs[name(vmaBlobNamesAt+4*i)] = blob(vmaBlobsAt + 4*i)
		}
		size := bounded(be.Uint64(header[vmaDevicesAt+32*i+8:]))
		if size > api.ImageSizeMax {
			return a.file.tooLarge()
		}
		if i > 0 && size > 0 {
			a.Devices[i] = Device{name(vmaDevicesAt + 32*i), size}
		}
	}
	return err
}

// vmaIntact verifies the checksum of a header, and clears it.
func vmaIntact(header []byte, at int) bool {
	stated := [md5.Size]byte(header[at:])
	clear(header[at : at+md5.Size])
	return stated == md5.Sum(header) //nolint:gosec // the format uses it
}

// Copy passes the data of devices to a sink. A resumed copy reads the earlier extents' headers again.
func (a *Archive) Copy(ctx context.Context, from Checkpoint, needs map[int]Need, to Sink) error {
	p := &vmaPass{Archive: a, needs: needs, seed: maphash.MakeSeed(), window: window{file: a.file}}
	return transfer(ctx, a.file, from, p.produce, to)
}

// vmaPass reads the extents. An archive has no end marker, but lists each cluster once, in any order. In place of a bitmap,
// balance adds a hash of each cluster's number and subtracts one of its ordinal, so that it ends as 0.
type vmaPass struct {
	*Archive
	needs    map[int]Need
	window   window
	clusters [vmaSlots]int64
	seed     maphash.Seed
	balance  uint64
}

func (p *vmaPass) produce(ctx context.Context, q *queue) error {
	const reportBytes = 64 << 20 // of skipped data
	q.position = p.headerBytes
	for reported := q.position; ; {
		p.window.ahead = ExtentBytesMax
		if q.position < q.from.Position {
			p.window.ahead = tableAhead
		}
		header, err := p.window.get(ctx, q.position, sectorBytes)
		switch {
		case err != nil:
			return err
		case len(header) == 0:
			return p.finish(ctx, q)
		case len(header) < sectorBytes:
			return p.file.incomplete()
		}
		if err := p.readExtent(ctx, q, [sectorBytes]byte(header)); err != nil {
			return err
		}
		if q.position-reported > reportBytes {
			reported = q.position
			if err := q.send(ctx); err != nil {
				return err
			}
		}
	}
}

func (p *vmaPass) readExtent(ctx context.Context, q *queue, header [sectorBytes]byte) error {
	if !has(header[:], "VMAE") || !bytes.Equal(header[8:24], p.uuid) || !vmaIntact(header[:], 24) {
		return p.file.damaged("the extent at offset %d does not match its checksum", q.position)
	}
	at := q.position + sectorBytes
	end := at + int64(be.Uint16(header[6:]))*vmaBlockBytes
	for entry := range slices.Chunk(header[vmaClustersAt:], 8) {
		device := entry[3]
		if device == 0 {
			continue
		}
		cluster := int64(be.Uint32(entry[4:]))
		if err := p.count(device, cluster); err != nil {
			return err
		}
		mask := be.Uint16(entry)
		if need := p.needs[int(device)]; need == NeedAll || need == NeedRest && q.position >= q.from.Position {
			if err := p.readCluster(ctx, q, run{device: device, at: at, offset: cluster * vmaClusterBytes}, mask); err != nil {
				return err
			}
		}
		at += int64(bits.OnesCount16(mask)) * vmaBlockBytes
	}
	if at != end || end > p.file.size() {
		return p.file.damaged("the extent at offset %d has a wrong length", q.position)
	}
	q.position = end
	return nil
}

func (p *vmaPass) count(device uint8, cluster int64) error {
	if p.Devices[device].Name == vmaMemory {
		return nil
	}
	if max(cluster, p.clusters[device])*vmaClusterBytes >= p.Devices[device].SizeBytes {
		return p.file.damaged("it has more data than device %d holds", device)
	}
	p.balance += maphash.Comparable(p.seed, cluster<<8|int64(device))
	p.balance -= maphash.Comparable(p.seed, p.clusters[device]<<8|int64(device))
	p.clusters[device]++
	return nil
}

// readCluster adds the blocks that a mask names. The others are zeros, and are not stored.
func (p *vmaPass) readCluster(ctx context.Context, q *queue, r run, mask uint16) error {
	for ; mask != 0; mask >>= 1 {
		r.length = min(vmaBlockBytes, p.Devices[r.device].SizeBytes-r.offset)
		if mask&1 != 0 && r.length > 0 {
			block, err := p.window.need(ctx, r.at, vmaBlockBytes)
			if err != nil {
				return err
			}
			if err := q.add(ctx, r, block[:r.length]); err != nil {
				return err
			}
			r.at += vmaBlockBytes
		}
		r.offset += vmaBlockBytes
	}
	return nil
}

func (p *vmaPass) finish(ctx context.Context, q *queue) error {
	for i, d := range p.Devices {
		if missing := d.SizeBytes - p.clusters[i]*vmaClusterBytes; missing > 0 && d.Name != vmaMemory {
			return p.file.damaged("%s of %.40q are missing", api.FormatSize(missing), d.Name)
		}
	}
	if p.balance != 0 {
		return p.file.damaged("some clusters occur twice, and others are missing")
	}
	return q.send(ctx)
}
