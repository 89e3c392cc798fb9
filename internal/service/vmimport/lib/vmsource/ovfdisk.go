package vmsource

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"net/url"
	"path"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
)

const correctDescriptor = "copy or export the package again; if you replaced the disk, correct %s in the .ovf file"

func (o *ovf) readDisk(it ovfItem) error {
	d := api.Disk{Name: fmt.Sprint("disk", len(o.VM.Disks)), Bus: "sata"}
	controller := o.controllerOf(it)
	was := cmp.Or(strings.ToLower(controller.text("ResourceSubType")), "unknown")
	switch {
	case controller.kind == typeIDE && o.VM.Machine == api.MachineI440FX:
		d.Bus = api.BusIDE
		was = ""
	case strings.Contains(was, "ahci"):
		was = ""
	case strings.HasPrefix(was, "virtio"):
		d.Bus = "scsi"
		was = ""
	}
	f, size, err := o.diskContent(it)
	if err != nil {
		return err
	}
	d.SizeBytes = size
	o.names[it.id] = d.Name
	o.noteVMwareController(d.Name, was)
	return o.addDisk(d, was, f)
}

// lookUp uses the element of a section that has an ID. It returns nil unless there is exactly one.
func (o *ovf) lookUp(section, name, key, id string) *element {
	var found []*element
	for _, e := range o.envelope.child(section).find(name) {
		if e.attr(key) == id {
			found = append(found, e)
		}
	}
	if len(found) != 1 {
		return nil
	}
	found[0].used = true
	return found[0]
}

// diskContent returns a disk's file, which is nil for a blank disk, and its stated size.
func (o *ovf) diskContent(it ovfItem) (f *File, size int64, err error) {
	resource := it.text("HostResource")
	described := o.lookUp("DiskSection", "Disk", "diskId", path.Base(resource))
	switch {
	case resource == "" && it.text("VirtualQuantity") != "":
		size, err = ovfBytes(it.title, it.text("VirtualQuantity"), cmp.Or(it.text("AllocationUnits"), "byte"))
		return nil, size, err
	case described == nil && strings.Contains(resource, "/file/"):
		f, err = o.file(it.title, path.Base(resource))
		return f, 0, err
	case described == nil:
		return nil, 0, refuse(it.title, "refers to the ambiguous or unknown disk %.80q", resource)
	case described.attr("parentRef") != "":
		return nil, 0, refuse(it.title, "is a delta of another disk").Do("export the VM without snapshots")
	}
	capacity := described.attr("capacity")
	if p := o.referenced(capacity); p != nil && !p.password {
		capacity = p.value
	}
	units := cmp.Or(described.attr("capacityAllocationUnits"), "byte")
	size, err = ovfBytes(it.title, capacity, units)
	if err != nil {
		return nil, 0, err
	}
	if size > api.ImageSizeMax {
		return nil, 0, refuse(it.title, "is too large when unpacked").Allow("at most %s", api.FormatSize(api.ImageSizeMax))
	}
	described.attr("format") // the content decides
	populated := int64(numberIn(described.attr("populatedSize")))
	if described.attr("fileRef") == "" {
		return nil, size, nil
	}
	f, err = o.file(it.title, described.attr("fileRef"))
	if err != nil {
		return nil, 0, err
	}
	if err := o.inspect(f); err != nil {
		return nil, 0, err
	}
	f.DataBytes = min(max(f.DataBytes, populated), f.DiskBytes)
	return f, size, checkCapacity(f, size, units)
}

// checkCapacity allows for rounding, except in a raw file, where nothing else shows that the end is missing.
func checkCapacity(f *File, stated int64, units string) error {
	difference := math.Abs(float64(f.DiskBytes - stated))
	if difference >= max(unitBytes(units), float64(api.MiB)) || f.image.Format == api.FormatRaw && f.DiskBytes < stated {
		return refuse(f.Name, "holds a disk of %d bytes, but the descriptor states %d", f.DiskBytes, stated).Do(correctDescriptor, "ovf:capacity")
	}
	return nil
}

// file opens the file with an ID.
func (o *ovf) file(title, id string) (f *File, err error) {
	ref := o.lookUp("References", "File", "id", id)
	if ref == nil {
		return nil, refuse(title, "refers to the ambiguous or unknown file %.80q", id)
	}
	if compression := ref.attr("compression"); !oneOf(compression, "", "identity", "gzip") {
		return nil, refuse(ref.attr("href"), "has the unknown compression %.40q", compression)
	}
	if chunkBytes := numberIn(ref.attr("chunkSize")); chunkBytes > 0 {
		f, err = o.joinChunks(ref.attr("href"), int64(chunkBytes))
	} else {
		f, err = o.openURL(ref.attr("href"))
	}
	if err != nil {
		return nil, err
	}
	if stated := int64(numberIn(ref.attr("size"))); stated > 0 && stated != f.Size() {
		return nil, refuse(f.Name, "has %d bytes, but the descriptor states %d", f.Size(), stated).Do(correctDescriptor, "ovf:size")
	}
	return f, nil
}

// resolveURL accepts a reference with or without escapes.
func (o *ovf) resolveURL(href string) (string, error) {
	name, err := o.folder.resolve(o.descriptor, href)
	if plain, bad := url.PathUnescape(href); err != nil && bad == nil {
		return o.folder.resolve(o.descriptor, plain)
	}
	return name, err
}

func (o *ovf) openURL(href string) (*File, error) {
	name, err := o.resolveURL(href)
	if err != nil {
		return nil, err
	}
	return o.folder.open(name)
}

// joinChunks opens FILE.000000000 and its successors as one file.
func (o *ovf) joinChunks(href string, chunkBytes int64) (*File, error) {
	first, err := o.openURL(href + ".000000000")
	if api.CodeOf(err) == api.CodeInvalid {
		if name, missing := o.resolveURL(href); missing == nil { // small enough for one chunk, or joined by the user
			return o.folder.open(name)
		}
	}
	if err != nil {
		return nil, err
	}
	stem := strings.TrimSuffix(first.Name, ".000000000")
	for all := (chunks{first}); ; {
		last := all[len(all)-1]
		name := fmt.Sprintf("%s.%09d", stem, len(all))
		if last.Size() > chunkBytes || last.Size() < chunkBytes && o.folder.has(name) {
			return nil, refuse(last.Name, "has %d bytes, but a chunk has %d", last.Size(), chunkBytes).Do("copy or export the package again")
		}
		if !o.folder.has(name) {
			return &File{Content: all, Name: stem, chunks: all}, nil
		}
		next, err := o.folder.open(name)
		if err != nil {
			return nil, err
		}
		all = append(all, next)
	}
}

// chunks is the Content of several files. All but the last have the same size, and the last is not larger.
type chunks []*File

func (c chunks) Size() int64 { return int64(len(c)-1)*c[0].Size() + c[len(c)-1].Size() }

func (c chunks) ReadAt(p []byte, offset int64) (done int, err error) {
	for done < len(p) {
		at := offset + int64(done)
		if at >= c.Size() {
			return done, io.EOF
		}
		chunk := c[at/c[0].Size()]
		at %= c[0].Size()
		part := p[done:][:min(int64(len(p)-done), chunk.Size()-at)]
		n, err := chunk.ReadAt(part, at)
		done += n
		if n < len(part) {
			return done, err
		}
	}
	return done, nil
}

// unitBytes is the size of a unit such as "byte * 2^20" (DSP0004, annex C) or "MegaBytes", or 0.
func unitBytes(units string) float64 {
	compact := strings.ToLower(strings.ReplaceAll(units, " ", ""))
	var base, exponent float64
	if _, err := fmt.Sscanf(compact, "byte*%g^%g", &base, &exponent); err == nil {
		return math.Pow(base, exponent)
	}
	return map[string]float64{
		"byte": 1, "kilobyte": 1 << 10, "megabyte": 1 << 20, "gigabyte": 1 << 30, "kb": 1 << 10, "mb": 1 << 20, "gb": 1 << 30,
	}[strings.TrimSuffix(compact, "s")]
}

func ovfBytes(title, quantity, units string) (int64, error) {
	n, err := strconv.ParseUint(quantity, 10, 64)
	if bytes := float64(n) * unitBytes(units); err == nil && bytes >= 1 {
		return int64(min(bytes, 1<<62)), nil
	}
	return 0, refuse(title, "has the invalid size %.40q in %.40q", quantity, units)
}
