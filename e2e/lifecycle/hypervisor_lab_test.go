//go:build lab

package lifecycle_test

import (
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket/dialers"
	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
)

const labSteps = "layout:1 restore-deleted:5095 " + // a live restore with a separate volume
	"write:1 add-nic:1 add-disk:1 add-disk:1 remove-nic:1 detach:1 write:2 restart:1 migrate-busy:1 snapshot:1 write:1 rollback:1 " +
	"rollback-memory:1 export-import:1 backup:1 write:1 restore-replace:1 standby-add:1 standby-promote:1 power-cut:1 lose-host:1"

// labPoolSteps follow a layout with a shared pool.
const labPoolSteps = " write:1 add-disk:1 migrate-busy:1 snapshot:1 write:2 rollback:1 backup:1 write:1 restore-replace:1 move-volume:1 " +
	"lose-host:1"

var onLibvirt = platform{
	start: startLibvirt, enlarge: mountSparse, target: "lifecycle-libvirt", stepsMax: 60, sharedPools: []string{"nas"},
	omits: []string{"update", "full-pool", "san", "write-tpm", "lose-pool", "rewind-pool", "outlive-hosts"},
}

// mountSparse mounts a file system that is far larger than the machine's.
func mountSparse(t *testing.T, dir string) {
	device := lab.BlockDeviceFor(t, 7*largeBytes).Path
	h := libvirtHosts{t: t}
	h.run("mkfs.ext4", "-q", "-m", "0", "-N", "100000", "-O", "sparse_super2,^has_journal,^resize_inode", device)
	check(unix.Mount(device, dir, "ext4", 0, "noinit_itable,nobarrier,no_prefetch_block_bitmaps"))
	t.Cleanup(func() { check(unix.Unmount(dir, unix.MNT_DETACH)) })
}

func TestARealLargeDiskGoesThroughEveryOperation(t *testing.T) {
	lab.Require(t)
	onLibvirt.examine(t, "fixed", parseSteps(t, largeDiskSteps))
}

func TestRealGuestsKeepTheirDataAndHardware(t *testing.T) {
	lab.Require(t)
	if !onLibvirt.playRequested(t) {
		onLibvirt.examine(t, "fixed", parseSteps(t, labSteps))
	}
}

func TestRealDisksInSharedPoolsKeepTheirData(t *testing.T) {
	lab.Require(t)
	onLibvirt.examine(t, "shared", parseSteps(t, "layout:5"+labPoolSteps))
	onLibvirt.examine(t, "mixed", parseSteps(t, "layout:9"+labPoolSteps))
}

func TestRealMovesKeepBackupsAndRoundsIncremental(t *testing.T) {
	lab.Require(t)
	onLibvirt.script(t, (*world).moveInEveryWay)
}

func TestRealMigrationsSurviveFailures(t *testing.T) {
	lab.Require(t)
	for phase := range phaseCount {
		t.Run(fmt.Sprint("phase", phase), func(t *testing.T) {
			onLibvirt.script(t, func(w *world) { w.interruptBothEnds(phase) })
		})
	}
}

// libvirtHosts gives each node its own libvirt daemon.
type libvirtHosts struct {
	t       *testing.T
	daemons map[*harness.Node]*lab.Node
	scratch string // file
}

func startLibvirt(t *testing.T, nodes []*harness.Node) hypervisor {
	h := libvirtHosts{t: t, daemons: map[*harness.Node]*lab.Node{}, scratch: filepath.Join(t.TempDir(), "bytes")}
	for i, daemon := range lab.StartProbeHosts(t, len(nodes)).Nodes() {
		h.daemons[nodes[i]] = daemon
	}
	return h
}

func (h libvirtHosts) agentConfig(host *harness.Node) string {
	socket := h.daemons[host].Socket
	const config = "hypervisor = \"libvirt\"\nlibvirt_socket = %q\nrun_dir = %q\n"
	return fmt.Sprintf(config, socket, filepath.Join(filepath.Dir(socket), "debvisor"))
}

func (h libvirtHosts) runningDomain(host *harness.Node, id string) domain {
	client := libvirt.NewWithDialer(dialers.NewLocal(dialers.WithSocket(h.daemons[host].Socket)))
	check(client.Connect())
	defer func() { check(client.Disconnect()) }()
	handle := libvirt.Domain{UUID: libvirt.UUID(uuid.MustParse(id))}
	state, _, err := client.DomainGetState(handle, 0)
	if libvirt.IsNotFound(err) {
		return nil
	}
	check(err)
	if libvirt.DomainState(state) != libvirt.DomainRunning {
		return nil
	}
	text, err := client.DomainGetXMLDesc(handle, 0)
	check(err)
	d := libvirtDomain{guest: h.daemons[host].Probe(id)}
	check(xml.Unmarshal([]byte(text), &d))
	return d
}

func (h libvirtHosts) endGuests(host *harness.Node) { check(h.daemons[host].PowerOn(h.t.Context())) }

func (h libvirtHosts) reinstall(host *harness.Node) { check(h.daemons[host].Reinstall(h.t.Context())) }

func (h libvirtHosts) readVolume(path string) []byte {
	h.run("qemu-img", "convert", "--force-share", "-f", "qcow2", "-O", "raw", path, h.scratch)
	return readRaw(h.scratch)
}

func (h libvirtHosts) writeVolume(path string, offset int64, data []byte) {
	check(os.WriteFile(h.scratch, data, 0o600))
	h.run("qemu-io", "-f", "qcow2", "-c", fmt.Sprintf("write -s %s %d %d", h.scratch, offset, len(data)), path)
}

func (h libvirtHosts) run(program string, args ...string) {
	if result := harness.RunProgram(h.t, nil, program, args...); result.Status != 0 {
		fail("a volume cannot be used", "%s %v: %s", program, args, result.Stderr)
	}
}

// libvirtDomain takes only the names and files of disks from libvirt. Everything else comes from the guest.
type libvirtDomain struct {
	Disks       []deviceXML `xml:"devices>disk"`
	Controllers []deviceXML `xml:"devices>controller"`

	guest lab.Probe
}

type deviceXML struct {
	Type  string `xml:"type,attr"`
	Index int64  `xml:"index,attr"`
	Alias struct {
		Name string `xml:"name,attr"`
	} `xml:"alias"`
	Source struct {
		File string `xml:"file,attr"`
	} `xml:"source"`
	Address struct {
		Bus      string `xml:"bus,attr"`
		Slot     string `xml:"slot,attr"`
		Function string `xml:"function,attr"`
	} `xml:"address"`
}

const diskAlias = "ua-disk-"

func (d libvirtDomain) volumes() map[string]string {
	paths := map[string]string{}
	for _, disk := range d.Disks {
		if name, found := strings.CutPrefix(disk.Alias.Name, diskAlias); found {
			paths[name] = disk.Source.File
		}
	}
	return paths
}

// addressPattern matches the address of a device in the guest, whose firmware chooses the bus numbers.
func (d libvirtDomain) addressPattern(x deviceXML) string {
	own := strings.ReplaceAll(`..:`+x.Address.Slot+`\.`+x.Address.Function, "0x", "")
	bus, err := strconv.ParseInt(x.Address.Bus, 0, 0)
	check(err)
	for _, bridge := range d.Controllers {
		if bus > 0 && bridge.Type == "pci" && bridge.Index == bus {
			return d.addressPattern(bridge) + "/" + own
		}
	}
	return own
}

// nameOf returns the product's name for a disk of the guest, or else the guest's.
func (d libvirtDomain) nameOf(seen lab.Device) string {
	for _, disk := range d.Disks {
		name, found := strings.CutPrefix(disk.Alias.Name, diskAlias)
		if found && regexp.MustCompile("^"+d.addressPattern(disk)+"$").MatchString(seen.Address) {
			return name
		}
	}
	return seen.Name
}

func (d libvirtDomain) write(disk string, offset int64, data []byte) {
	check(d.guest.Write(d.deviceOf(disk), offset, data))
}

func (d libvirtDomain) discard(disk string, r plugins.Range) {
	check(d.guest.Discard(d.deviceOf(disk), r.Offset, r.Length))
}

// deviceOf returns the guest's name for a disk.
func (d libvirtDomain) deviceOf(disk string) string {
	hardware, err := d.guest.Hardware()
	check(err)
	found := filter(hardware.Disks, func(seen lab.Device) bool { return d.nameOf(seen) == disk })
	if len(found) != 1 {
		fail("a guest lacks a disk", "%s is not among %v", disk, hardware.Disks)
	}
	return found[0].Name
}

func (d libvirtDomain) look() view {
	hardware, err := d.guest.Hardware()
	check(err)
	v := newView(hardware.GenerationID)
	for _, disk := range hardware.Disks {
		name := d.nameOf(disk)
		v.disks[name] = device{address: disk.Address, serial: disk.ID}
		size, err := d.guest.Size(disk.Name)
		check(err)
		for _, window := range diskSize(size).windows() {
			data, err := d.guest.Read(disk.Name, window.Offset, window.Length)
			check(err)
			v.data[name] = append(v.data[name], data...)
		}
	}
	for _, nic := range hardware.NICs {
		v.nics[nic.ID] = device{address: nic.Address}
	}
	return v
}
