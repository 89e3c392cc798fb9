package api

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// RBDPool locates a Ceph RBD pool, whose volumes are raw RBD images. The Ceph key is not stored in the cluster; each node reads
// it from a file.
type RBDPool struct {
	Monitors  []string `json:"monitors"`           // host or host:port; without a port 3300
	CephPool  string   `json:"ceph_pool"`          // name of an existing Ceph pool
	Namespace string   `json:"namespace,omitzero"` // existing namespace in that pool; empty: the default namespace
	User      string   `json:"user,omitzero"`      // Ceph user without "client."; empty: no authentication
	Keyring   string   `json:"keyring,omitzero"`   // path on each node of the file with the user's key; empty: /etc/ceph/ceph.client.USER.keyring
}

// LVMPool locates an LVM thin pool, whose volumes are raw thin logical volumes.
type LVMPool struct {
	VolumeGroup string `json:"volume_group"` // existing volume group on each node of the pool
	ThinPool    string `json:"thin_pool"`    // existing thin pool in that volume group
}

// ZFSPool is where a pool of driver zfs is stored. Its volumes are sparse zvols.
type ZFSPool struct {
	Dataset string `json:"dataset"` // existing ZFS file system on each node of the pool, e.g. tank/vms
}

// Bounds of pools that lie elsewhere.
const (
	CephMonitorsMax     = 16
	CephNameLengthMax   = 64
	CephMonitorPort     = "3300"
	cephMonitorPortOld  = "6789" // of the first version of its protocol
	VolumeNameLengthMax = 100    // of what LVM names; its own limit is 127 for both together
	DatasetLengthMax    = 128    // ZFS allows 255, including the names of a zvol and its snapshot
)

// SeenByAll reports whether all nodes of the pool see the same volumes.
func (o *Pool) SeenByAll() bool { return o.Shared || o.Driver == PoolRBD || o.Driver == PoolSAN }

// Files reports whether its volumes are files, which have a format and can hold
// snapshots; those of other drivers are devices.
func (o *Pool) Files() bool { return o.Driver == PoolDir }

// Place names in one text where the pool lies.
func (o *Pool) Place() string {
	switch {
	case o.RBD != nil:
		return strings.Trim(o.RBD.CephPool+"/"+o.RBD.Namespace, "/")
	case o.LVM != nil:
		return o.LVM.VolumeGroup + "/" + o.LVM.ThinPool
	case o.ZFS != nil:
		return o.ZFS.Dataset
	case o.SAN != nil:
		return o.SAN.VolumeGroup
	}
	return o.Path
}

// Meets reports whether both pools lie in one place, or one of them inside the
// other, on a node that has both. Links, mounts and other addresses of one Ceph
// are not seen here: nodes look at what they find before they remove it.
func (o *Pool) Meets(other *Pool) bool {
	if o.usesSANOf(other) || other.usesSANOf(o) {
		return true
	}
	if !o.besides(other) {
		return false
	}
	switch {
	case o.RBD != nil && other.RBD != nil:
		return o.Place() == other.Place() && o.RBD.sameCeph(other.RBD)
	case o.LVM != nil && other.LVM != nil:
		return o.Place() == other.Place()
	case o.ZFS != nil && other.ZFS != nil:
		return holds(o.Place(), other.Place()) || holds(other.Place(), o.Place())
	}
	return o.Path != "" && other.Path != "" && (holds(o.Path, other.Path) || holds(other.Path, o.Path))
}

// besides reports whether a node may have both pools.
func (o *Pool) besides(other *Pool) bool {
	return len(o.Nodes) == 0 || slices.ContainsFunc(o.Nodes, other.On)
}

func holds(path, other string) bool { return other == path || strings.HasPrefix(other, path+"/") }

// SharesNames reports whether a volume has the same name in both pools, so that
// nobody could tell it from its copy there.
func (o *Pool) SharesNames(other *Pool) bool {
	switch {
	case o.RBD != nil && other.RBD != nil:
		return o.Place() == other.Place()
	case o.LVM != nil && other.LVM != nil:
		return o.LVM.VolumeGroup == other.LVM.VolumeGroup
	case o.ZFS != nil && other.ZFS != nil:
		return o.Place() == other.Place()
	}
	return false
}

// sameCeph reports whether both name a monitor that the other names.
func (r *RBDPool) sameCeph(other *RBDPool) bool {
	return slices.ContainsFunc(r.Monitors, func(m string) bool {
		return slices.ContainsFunc(other.Monitors, func(n string) bool { return sameMonitor(m, n) })
	})
}

// sameMonitor knows that a monitor listens on two ports, for both protocols.
func sameMonitor(a, b string) bool {
	hostA, portA, errA := net.SplitHostPort(MonitorAddress(a))
	hostB, portB, errB := net.SplitHostPort(MonitorAddress(b))
	usual := func(port string) bool { return port == CephMonitorPort || port == cephMonitorPortOld }
	if errA != nil || errB != nil || portA != portB && !(usual(portA) && usual(portB)) {
		return false
	}
	if x, y := net.ParseIP(hostA), net.ParseIP(hostB); x != nil && y != nil {
		return x.Equal(y)
	}
	return strings.EqualFold(hostA, hostB)
}

// KeyringPath is the file that has the user's key.
func (r *RBDPool) KeyringPath() string {
	if r.Keyring != "" || r.User == "" {
		return r.Keyring
	}
	return "/etc/ceph/ceph.client." + r.User + ".keyring"
}

// MonitorAddress gives a monitor the port that it has when none is named.
func MonitorAddress(monitor string) string {
	if _, _, err := net.SplitHostPort(monitor); err == nil {
		return monitor
	}
	return net.JoinHostPort(strings.Trim(monitor, "[]"), CephMonitorPort)
}

// checkDriver wants the fields of the pool's driver, and no others.
func (o *Pool) checkDriver(p *problems) {
	checkOneOf(p, "driver", o.Driver, PoolDir, PoolRBD, PoolLVMThin, PoolZFS, PoolSAN)
	switch {
	case o.Driver == PoolRBD && o.RBD == nil:
		p.add("rbd", "is missing").Allow("a block with monitors and ceph_pool")
	case o.Driver != PoolRBD && o.RBD != nil:
		p.add("rbd", "goes with driver %s, not %s", PoolRBD, o.Driver)
	case o.RBD != nil:
		o.RBD.check(p)
	}
	switch {
	case o.Driver == PoolLVMThin && o.LVM == nil:
		p.add("lvm", "is missing").Allow("a block with volume_group and thin_pool")
	case o.Driver != PoolLVMThin && o.LVM != nil:
		p.add("lvm", "goes with driver %s, not %s", PoolLVMThin, o.Driver)
	case o.LVM != nil:
		checkPart(p, "lvm.volume_group", o.LVM.VolumeGroup, VolumeNameLengthMax)
		checkPart(p, "lvm.thin_pool", o.LVM.ThinPool, VolumeNameLengthMax)
	}
	o.checkZFS(p)
	o.checkSAN(p)
	if o.Path != "" && o.Driver != PoolDir {
		p.add("path", "goes with driver %s, not %s", PoolDir, o.Driver)
	}
	o.checkDevice(p)
	if o.Shared && o.Driver == PoolLVMThin {
		p.add("shared", "is true, and a thin pool belongs to one node").Allow("false; driver rbd, or a shared directory")
	}
}

func (o *Pool) checkZFS(p *problems) {
	switch {
	case o.Driver == PoolZFS && o.ZFS == nil:
		_ = p.add("zfs", "is missing").Allow("a block with dataset")
	case o.Driver != PoolZFS && o.ZFS != nil:
		_ = p.add("zfs", "goes with driver %s, not %s", PoolZFS, o.Driver)
	case o.ZFS != nil:
		p.addErr(o.ZFS.Check())
	}
	if o.Shared && o.Driver == PoolZFS {
		_ = p.add("shared", "is true, but a ZFS dataset belongs to one node").Allow("false; driver rbd, or a shared directory")
	}
}

// datasetName is a subset of the names in zfs(8). It excludes options, snapshots, bookmarks and relative paths.
var datasetName = lazyRegexp(`^[A-Za-z][\w.:-]*(/\w[\w.:-]*)*$`)

// Check returns CodeInvalid unless Dataset is the name of a dataset.
func (z *ZFSPool) Check() *Error {
	if len(z.Dataset) > DatasetLengthMax || !datasetName().MatchString(z.Dataset) {
		return Invalid("zfs.dataset", "is %q", z.Dataset).
			Allow("a dataset name such as tank/vms: at most %d letters, digits and _ - . : /, beginning with a letter", DatasetLengthMax)
	}
	return nil
}

// checkDevice wants a name that leads to the same disk on every node and after every start.
func (o *Pool) checkDevice(p *problems) {
	if o.Device == "" {
		return
	}
	if o.Driver != PoolDir || !o.Shared {
		p.add("device", "goes with a shared directory").Allow("driver %s with shared = true, or no device", PoolDir)
	}
	lasts := strings.HasPrefix(o.Device, "/dev/disk/by-id/") || strings.HasPrefix(o.Device, "/dev/mapper/")
	if !lasts || filepath.Clean(o.Device) != o.Device || len(o.Device) > 255 {
		p.add("device", "is %q", o.Device).Allow("/dev/disk/by-id/NAME or /dev/mapper/NAME, which are the same on every node; /dev/sdX changes")
	}
	checkText(p, "device", o.Device, 255)
}

func (r *RBDPool) check(p *problems) {
	if len(r.Monitors) == 0 || len(r.Monitors) > CephMonitorsMax {
		p.add("rbd.monitors", "has %d addresses", len(r.Monitors)).Allow("1 to %d", CephMonitorsMax)
	}
	for i, m := range r.Monitors {
		if !validMonitor(m) {
			p.add(fmt.Sprintf("rbd.monitors[%d]", i), "is %q", m).Allow("HOST, HOST:PORT or [IPV6]:PORT")
		}
	}
	checkPart(p, "rbd.ceph_pool", r.CephPool, CephNameLengthMax)
	if r.Namespace != "" {
		checkPart(p, "rbd.namespace", r.Namespace, CephNameLengthMax)
	}
	if r.User != "" {
		checkPart(p, "rbd.user", r.User, CephNameLengthMax)
		if strings.HasPrefix(r.User, "client.") {
			p.add("rbd.user", "is %q", r.User).Allow("the name without client.")
		}
	}
	if r.Keyring == "" {
		return
	}
	if !filepath.IsAbs(r.Keyring) || filepath.Clean(r.Keyring) != r.Keyring || len(r.Keyring) > 255 || strings.ContainsAny(r.Keyring, ",;#\"'") {
		p.add("rbd.keyring", "is %q", r.Keyring).Allow("the clean absolute path of a file on each node; the key itself does not belong here")
	}
	checkText(p, "rbd.keyring", r.Keyring, 255)
	if r.User == "" {
		p.add("rbd.keyring", "is set without a user").Allow("name the user whose key it is")
	}
}

// checkPart wants a name of Ceph or LVM that stands for nothing else in a path.
func checkPart(p *problems, field, name string, longest int) {
	ok := name != "" && len(name) <= longest
	for i, c := range []byte(name) {
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		ok = ok && (letter || c == '_' || i > 0 && (c == '.' || c == '-'))
	}
	if !ok {
		p.add(field, "is %q", name).Allow("1 to %d letters, digits, dots, dashes and underscores, beginning with a letter or digit", longest)
	}
}

func validMonitor(m string) bool {
	host, port, err := net.SplitHostPort(MonitorAddress(m))
	n, wrong := strconv.ParseUint(port, 10, 16)
	if err != nil || wrong != nil || n == 0 || host == "" || len(host) > 253 {
		return false
	}
	for _, c := range []byte(host) {
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '.' || c == '-' || c == ':') {
			return false
		}
	}
	return host[0] != '-'
}
