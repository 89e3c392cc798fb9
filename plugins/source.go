package plugins

import (
	"path/filepath"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// What a source is.
const (
	SourceFile  = "file"
	SourceBlock = "block" // a block device of this machine
	SourceRBD   = "rbd"   // an image of a Ceph cluster, which QEMU reaches by itself
	SourceNBD   = "nbd"   // the unix socket of an NBD server; it is only the source of a copy
)

// Source is where a disk's bytes are. It only ever comes from a Storage. Path
// alone tells it apart from every other source that this machine sees, and two
// machines that see the same volume of a shared pool name it alike where it is
// no file. A zvol is a SourceBlock; iSCSI without a device would be a kind
// of its own beside SourceRBD, with an access of its own beside Ceph.
type Source struct {
	Kind   string // empty: SourceFile
	Path   string // absolute, of a file or device; of an RBD image rbd:POOL/[NAMESPACE/]IMAGE
	Format string // qcow2 or raw; always explicit, and raw for all but files and SAN volumes
	Ceph   CephAccess

	// SharedDir is the directory of the pool if other machines open the same file; otherwise it is
	// empty. The backing files of the source are in that directory too.
	SharedDir string
}

// CephAccess is how this machine reaches a Ceph cluster. It holds no secret.
type CephAccess struct {
	Monitors string // HOST:PORT, separated by commas
	User     string // without "client."; empty: no key is asked for
	Keyring  string // file with the user's key
	Config   string // file for programs of Ceph and QEMU that names all of the above
}

const rbdScheme = "rbd:"

// MomentPrefix begins the name of a snapshot that a store keeps of a volume
// which is no file; its ID follows.
const MomentPrefix = "vm-"

// blockPrefix begins the name of a volume that is a device; its ID follows.
const blockPrefix = "volume-"

// BlockMoment is the name of the device that is a snapshot of a volume.
func BlockMoment(volumeID, snapshot string) string { return MomentPrefix + snapshot + "-" + volumeID }

// ZvolDir is where udev links the devices of ZFS, under the names of their datasets.
const ZvolDir = "/dev/zvol/"

// Zvol returns the ZFS name of a source that is a zvol. That name always has a slash, unlike a logical volume in an LVM
// volume group named zvol.
func (s Source) Zvol() (name string, ok bool) {
	name, ok = strings.CutPrefix(s.Path, ZvolDir)
	return name, ok && s.Kind == SourceBlock && strings.Contains(name, "/")
}

// at names what a source that is no file was at a snapshot to a program of QEMU.
func (s Source) at(moment string) string {
	if _, ok := s.Zvol(); ok {
		s.Path += "@" + MomentPrefix + moment
		return s.ImageOptions()
	}
	if s.Kind == SourceBlock {
		s.Path = filepath.Join(filepath.Dir(s.Path), BlockMoment(strings.TrimPrefix(filepath.Base(s.Path), blockPrefix), moment))
		return s.ImageOptions()
	}
	return s.ImageOptions() + ",file.snapshot=" + MomentPrefix + moment
}

// RBDPath is the path of an RBD image as a source.
func RBDPath(pool, namespace, image string) string {
	if namespace != "" {
		pool += "/" + namespace
	}
	return rbdScheme + pool + "/" + image
}

// RBDImage is what RBDPath put together: POOL/[NAMESPACE/]IMAGE.
func (s Source) RBDImage() (pool, namespace, image string) {
	parts := strings.Split(strings.TrimPrefix(s.Path, rbdScheme), "/")
	if len(parts) == 3 {
		return parts[0], parts[1], parts[2]
	}
	if len(parts) == 2 {
		return parts[0], "", parts[1]
	}
	return "", "", ""
}

// Sound reports whether the source can be handed to a hypervisor: it names one
// thing and its format.
func (s Source) Sound() bool {
	format := s.Format == api.FormatRaw || s.Format == api.FormatQCOW2
	switch s.Kind {
	case "", SourceFile:
		return filepath.IsAbs(s.Path) && format
	case SourceBlock:
		return filepath.IsAbs(s.Path) && format
	case SourceRBD:
		pool, _, image := s.RBDImage()
		return strings.HasPrefix(s.Path, rbdScheme) && pool != "" && image != "" && s.Format == api.FormatRaw && s.Ceph.Monitors != ""
	}
	return false
}

// File reports whether the source is a file.
func (s Source) File() bool { return s.Kind == "" || s.Kind == SourceFile }

// SAN reports whether the source is a qcow2 image on a block device, which other machines can reach too.
func (s Source) SAN() bool { return s.Kind == SourceBlock && s.Format == api.FormatQCOW2 }

// Image reports whether QEMU keeps the snapshots of the source within it. Those of other sources are kept by their storage.
func (s Source) Image() bool { return s.File() || s.SAN() }

// Local reports whether the source is a file or a device, which this machine
// can look at by its path.
func (s Source) Local() bool { return s.Kind != SourceRBD }

// ImageOptions names the source to a program of QEMU without letting it guess
// anything: the argument of --image-opts. No secret is in it.
func (s Source) ImageOptions() string {
	text := func(value string) string { return strings.ReplaceAll(value, ",", ",,") }
	switch s.Kind {
	case SourceBlock:
		if s.SAN() { // the page cache does not notice the writes of other machines
			return "driver=qcow2,file.driver=host_device,file.cache.direct=on,file.filename=" + text(s.Path)
		}
		return "driver=raw,file.driver=host_device,file.filename=" + text(s.Path)
	case SourceNBD:
		return "driver=raw,file.driver=nbd,file.server.type=unix,file.server.path=" + text(s.Path)
	case SourceRBD:
		pool, namespace, image := s.RBDImage()
		out := "driver=raw,file.driver=rbd,file.conf=" + text(s.Ceph.Config) + ",file.pool=" + text(pool)
		if namespace != "" {
			out += ",file.namespace=" + text(namespace)
		}
		if s.Ceph.User != "" {
			out += ",file.user=" + text(s.Ceph.User)
		}
		return out + ",file.image=" + text(image)
	}
	return "driver=" + text(s.Format) + ",file.driver=file,file.filename=" + text(s.Path)
}
