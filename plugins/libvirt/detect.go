package libvirt

import (
	"bytes"
	"context"
	"io/fs"
	"net"
	"path"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// Where libvirtd keeps one XML file for each domain. Unlike the daemon, these can be read early at boot.
const (
	runningQEMUDir = "run/libvirt/qemu"
	runningXenDir  = "run/libvirt/libxl"
	definedQEMUDir = "etc/libvirt/qemu"
)

// IsDom0 reports whether the host with this root file system is Xen's control domain. Xen's daemons need not be running.
func IsDom0(root fs.FS) bool {
	const featureDom0 = 1 << 11 // XENFEAT_dom0 in xen/include/public/features.h
	raw, err := fs.ReadFile(root, "sys/hypervisor/properties/features")
	if err != nil {
		return false
	}
	features, err := strconv.ParseUint(strings.TrimSpace(string(raw)), 16, 64)
	return err == nil && features&featureDom0 != 0
}

// CheckXenDriver returns an error unless the daemon at socket has loaded its Xen driver.
func CheckXenDriver(ctx context.Context, socket string) error {
	c, err := dialXen(ctx, socket, func(plain net.Conn) net.Conn { return plain })
	if err != nil {
		return err
	}
	c.close()
	return nil
}

// ChooseAccel returns the Config.Accel for a host: AccelXen instead of AccelAuto in a dom0, unless the node uses QEMU there.
// An adapter sees the guests of only one driver, so a setting that would hide running guests is an error.
func ChooseAccel(root fs.FS, configured, stateDir string) (string, error) {
	onQEMU := markedDomains(root, runningQEMUDir)
	onXen := markedDomains(root, runningXenDir)
	chosen := configured
	if (configured == "" || configured == AccelAuto) && IsDom0(root) {
		emulates := len(onQEMU) > 0 || !KVMHasWorked(stateDir) && len(markedDomains(root, definedQEMUDir)) > 0
		if len(onXen) > 0 || !emulates {
			chosen = AccelXen
		}
	}
	hidden, uri := onXen, "xen:///system"
	if chosen == AccelXen {
		hidden, uri = onQEMU, "qemu:///system"
	}
	if len(hidden) > 0 {
		return "", api.Invalid("accel", "cannot be %s while VMs run on this host's other hypervisor: %s", chosen, strings.Join(hidden, ", ")).
			Do("restore the previous setting and stop these VMs, or run: virsh -c %s shutdown %s", uri, hidden[0])
	}
	return chosen, nil
}

// markedDomains returns the names of debvisor's domains in one of libvirtd's directories.
func markedDomains(root fs.FS, dir string) (names []string) {
	files, _ := fs.Glob(root, dir+"/*.xml") // the pattern is valid
	for _, file := range files {
		raw, err := fs.ReadFile(root, file)
		if err == nil && bytes.Contains(raw, []byte(markName().Space)) {
			names = append(names, strings.TrimSuffix(path.Base(file), ".xml"))
		}
	}
	return names
}
