package libvirt

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/diskio"
	"github.com/debvisor/debvisor/internal/service/vm/lib/machinetype"
	"github.com/debvisor/debvisor/plugins"
)

// A guest stays tuned or untuned until its next start. The I/O modes of its
// disks depend on the host, so they are chosen again whenever a QEMU process opens a disk.

const (
	ioThreadsMax = 4
	scsiIOThread = 1 // serves the SCSI controller with all its disks
	nicQueuesMax = 8

	nicReceiveBuffers = 1024 // the most that QEMU allows; its default of 256 drops packets in bursts
)

// ioThreadsSince is the first major version of QEMU that gets I/O threads. QEMU 7.2.22 aborts in nbd_blockdev_client_closed
// when an NBD client leaves a disk in an I/O thread, as a backup does at its end or when its agent dies.
const ioThreadsSince = 9

type controllerDriverXML struct {
	IOThread int `xml:"iothread,attr,omitempty"`
}

type metadataCacheXML struct {
	MaxBytes int64 `xml:"max_size"`
}

// safeIOThreads reports whether the installed QEMU can back up disks in I/O threads.
func safeIOThreads(ctx context.Context, c *conn) (bool, error) {
	var qemu uint64
	err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		qemu, err = l.ConnectGetVersion()
		return err
	})
	if err != nil {
		return false, err
	}
	return qemu/1_000_000 >= ioThreadsSince, nil
}

// peersTakeIOThreads is safeIOThreads for the other nodes, because a guest keeps its threads when it migrates.
func peersTakeIOThreads(spec plugins.DomainSpec) bool {
	return spec.SharedMachineVersion == "" || machinetype.Compare(spec.SharedMachineVersion, fmt.Sprint(ioThreadsSince, ".0")) >= 0
}

// checkExport refuses a backup that would crash a guest which got its I/O threads from others, e.g. before its adoption.
func checkExport(ctx context.Context, g *guestDisks) error {
	if g.f.xml.IOThreads == 0 {
		return nil
	}
	major, err := g.m.majorVersion(ctx)
	if err != nil {
		return err
	}
	if major < ioThreadsSince {
		return api.Errorf(api.CodeConflict, "the VM has I/O threads, with which a backup can crash QEMU %d", major).
			On(api.KindVM, g.f.xml.Name).Do("stop and start the VM")
	}
	return nil
}

// majorVersion is that of the running QEMU, which may be older than the installed one.
func (m *monitor) majorVersion(ctx context.Context) (int, error) {
	var running struct {
		QEMU struct {
			Major int `json:"major"`
		} `json:"qemu"`
	}
	err := m.ask(ctx, "query-version", nil, &running)
	return running.QEMU.Major, err
}

// addIOThreads gives each virtio disk and the SCSI controller a thread, as long as there are fewer threads than vCPUs.
func (d *domainXML) addIOThreads(spec plugins.DomainSpec, m machine) {
	if !spec.Tuned || !m.ioThreads {
		return
	}
	var virtio []*diskDriverXML
	for _, x := range d.Devices.Disks {
		if x.Target.Bus == "virtio" {
			virtio = append(virtio, x.Driver)
		}
	}
	wanted := len(virtio)
	if wanted == 0 || slices.ContainsFunc(spec.Disks, func(disk plugins.DiskSpec) bool { return disk.Bus == "scsi" }) {
		wanted++
	}
	d.IOThreads = min(wanted, spec.MostCPUs(), ioThreadsMax)
	for _, driver := range virtio {
		driver.IOThread = d.leastUsedIOThread()
	}
	for i, c := range d.Devices.Controllers {
		if c.Model == "virtio-scsi" {
			d.Devices.Controllers[i].Driver = &controllerDriverXML{IOThread: scsiIOThread}
		}
	}
}

// leastUsedIOThread is the thread of a tuned guest that has the fewest disks.
func (d *domainXML) leastUsedIOThread() int {
	disks := map[int]int{}
	for _, x := range d.Devices.Disks {
		if x.Device == "disk" && x.Target.Bus == "scsi" {
			disks[scsiIOThread]++
		} else if x.Driver != nil {
			disks[x.Driver.IOThread]++
		}
	}
	least := 1
	for thread := 2; thread <= d.IOThreads; thread++ {
		if disks[thread] < disks[least] {
			least = thread
		}
	}
	return least
}

// virtioNICDriver is nil where QEMU's defaults apply. Several queues need vhost-net, or one thread of QEMU serves them
// all, and libvirt uses vhost-net only with KVM. The host's devices are not consulted: a snapshot with memory must find
// the same NIC on every node.
func virtioNICDriver(spec plugins.DomainSpec, m machine) *interfaceDriverXML {
	var driver interfaceDriverXML
	stable := spec.HardwareVersion >= api.HardwareVersionStable
	if stable {
		driver.ReceiveBuffers = nicReceiveBuffers
	}
	multiqueue := spec.HardwareVersion == api.HardwareVersionTuned || stable && m.virtType == "kvm"
	if multiqueue && spec.MostCPUs() > 1 {
		driver.Queues = min(spec.MostCPUs(), nicQueuesMax)
	}
	if driver == (interfaceDriverXML{}) {
		return nil
	}
	return &driver
}

func (f *found) tuned() bool { return f.mark.Tuned && !f.adopted() }

// openTuned calls open with the definition of a domain, whose disks have the best modes for this host if it is tuned.
func (h *Hypervisor) openTuned(ctx context.Context, c *conn, text string, sources []plugins.Source,
	open func(text string) error) (err error) {
	defer func() { err = markLocked(err) }()
	guest, err := decodeDomain(text)
	if err != nil {
		return err
	}
	d, err := parseElement(text)
	if err != nil {
		return err
	}
	noUnref, err := noUnrefPaths(ctx, c, sources)
	if err != nil {
		return err
	}
	changed := setNoUnref(disksOf(d), noUnref)
	if avoidDirectWrites(disksOf(d), sources, needsPageCache) {
		changed = true
	}
	if m := guest.markOf(h.config.ClusterID); m != nil && m.Tuned {
		return h.openDisks(guest, d, sources, open)
	}
	if changed {
		text, err = d.encode()
	}
	if err != nil {
		return err
	}
	return open(text)
}

func needsPageCache(source plugins.Source) bool {
	return diskio.BreaksDirectWrites(os.DirFS(hostRoot), diskio.FileSystem(source))
}

// avoidDirectWrites changes the cache mode none to writeback where it would damage a file. A guest cannot tell the two apart.
func avoidDirectWrites(disks []*element, sources []plugins.Source, unsafe func(plugins.Source) bool) (changed bool) {
	for _, disk := range disks {
		driver := disk.child("driver")
		if driver.value("cache") != "none" || disk.child("readonly") != nil {
			continue
		}
		if slices.ContainsFunc(sources, func(s plugins.Source) bool { return s.Path == pathOf(disk) && unsafe(s) }) {
			driver.setAttr("cache", "writeback")
			changed = true
		}
	}
	return changed
}

// openDisks calls open with a domain or a disk, and again without each mode that QEMU refuses. No probe could replace
// that: QEMU has its own build options, user, seccomp filter and limit on locked memory.
func (h *Hypervisor) openDisks(guest *domainXML, e *element, sources []plugins.Source, open func(text string) error) error {
	disks := disksOf(e)
	if e.XMLName.Local == "disk" {
		disks = []*element{e}
	}
	host := diskio.ReadHost(os.DirFS(hostRoot))
	if guest.Metadata.Mark.Guarded { // its disks would keep io_uring when they move to a shared pool
		host.IOUring = false
	}
	for {
		for _, disk := range disks {
			if err := tuneDisk(disk, sources, host, guest.IOThreads > 0); err != nil {
				return err
			}
		}
		text, err := e.encode()
		if err != nil {
			return err
		}
		err = open(text)
		if err == nil || !host.Exclude(err) {
			return err
		}
		h.config.Logger.Warn("QEMU cannot use a disk I/O mode on this node; trying the next one", "error", err)
	}
}

// tuneDisk sets the I/O mode and the metadata cache of a disk.
func tuneDisk(disk *element, sources []plugins.Source, host diskio.Host, ioThreads bool) error {
	driver := disk.child("driver")
	if driver == nil || disk.value("device") != "disk" {
		return nil
	}
	driver.setAttr("io", "")
	driver.drop("metadata_cache")
	i := slices.IndexFunc(sources, func(s plugins.Source) bool { return s.Path == pathOf(disk) })
	if i < 0 {
		return nil
	}
	bus := disk.child("target").value("bus")
	mode := host.Mode(diskio.Disk{
		Source: sources[i], FileSystem: diskio.FileSystem(sources[i]),
		Direct: driver.value("cache") == "none", IOThread: ioThreads && (bus == "virtio" || bus == "scsi"),
	})
	if mode == diskio.IOUring && disk.child("readonly") == nil {
		if err := diskio.PadForIOUring(sources[i]); err != nil {
			mode = diskio.Threads
		}
	}
	driver.setAttr("io", mode)
	cache := metadataCache(sources[i])
	if cache == nil {
		return nil
	}
	child, err := elementOf("metadata_cache", cache)
	if err != nil {
		return err
	}
	driver.Children = append(driver.Children, child)
	return nil
}

// metadataCache is nil where QEMU's default is enough.
func metadataCache(source plugins.Source) *metadataCacheXML {
	if size := diskio.MetadataCacheBytes(source); size > 0 {
		return &metadataCacheXML{MaxBytes: size}
	}
	return nil
}

// checkCopyMode refuses a target for which the disk's I/O mode is unsafe: libvirt opens a copy in the mode of its source.
func checkCopyMode(f *found, disk *diskXML, to plugins.Source) error {
	if disk.Driver != nil && disk.Driver.Cache == "none" && disk.ReadOnly == nil && needsPageCache(to) {
		return api.Errorf(api.CodeConflict, "disk %s bypasses the page cache, which is unsafe on the Btrfs of the target pool", disk.Target.Dev).
			On(api.KindVM, f.xml.Name).Do("stop the VM, and move the volume again")
	}
	if to.SAN() && (disk.Driver == nil || disk.Driver.Cache != "none" && disk.Driver.Cache != "directsync") {
		return api.Errorf(api.CodeConflict, "disk %s uses the page cache, which is unsafe in a SAN pool", disk.Target.Dev).
			On(api.KindVM, f.xml.Name).Do("stop the VM, and move the volume again")
	}
	if !usesIOUring(*disk) {
		return nil
	}
	if diskio.BreaksIOUring(diskio.FileSystem(to)) {
		return api.Errorf(api.CodeConflict, "disk %s uses io_uring, which is unsafe on the SMB share of the target pool", disk.Target.Dev).
			On(api.KindVM, f.xml.Name).Do("stop the VM, and move the volume again")
	}
	return nil
}

func usesIOUring(disk diskXML) bool { return disk.Driver != nil && disk.Driver.IO == diskio.IOUring }
