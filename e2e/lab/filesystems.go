package lab

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// OddName is a file name that breaks careless quoting.
const OddName = "-a 'b' \"$(c)\" *\\ é\n"

// crashScript prints its disks while they are mounted. The files exist only in the journals, because only fsync wrote them.
const crashScript = `set -e
exec 3>&1 >&2
export DM_DISABLE_UDEV=1
mkdir -p /etc/lvm /a /b
echo 'activation { udev_sync=0 udev_rules=0 monitoring=0 } devices { obtain_device_list_from_udev=0 }' >/etc/lvm/lvm.conf
{ mkfs.ext4 -q /dev/vda && lvm vgcreate vg /dev/vdb && lvm lvcreate -n lv -l 100%FREE vg
  mkfs.xfs -q --unsupported /dev/vg/lv; } >/log 2>&1 || { cat /log; exit 1; }
echo 0 >/proc/sys/vm/dirty_writeback_centisecs
dmsetup create a --table '0 16384 linear /dev/vda 0' # so that reading vda does not flush the file system's cache
mount -t ext4 /dev/mapper/a /a
mount -t xfs /dev/vg/lv /b
mkdir /a/etc
ln -s /etc /a/link
: >/a/etc/empty
printf odd | dd of="/a/etc/$1" conv=fsync status=none
seq 200000 | dd of=/a/etc/numbers conv=fsync status=none
printf xfs | dd of=/b/hello conv=fsync status=none
for disk in vda vdb; do dd if=/dev/$disk iflag=direct bs=1M status=none; done | gzip -1 | base64 >&3`

// KernelRoot returns a directory with Debian's kernel in boot and its modules in lib/modules.
func KernelRoot(t testing.TB) string {
	t.Helper()
	b, err := debianBase(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Dir(filepath.Dir(b.kernel))
}

// FileSystemDisks returns two raw disks of a machine that has crashed. The partitions of root are: ext4 with a dirty journal and
// /etc/numbers, /etc/empty, /etc/OddName and /link; NTFS with /héllo; vfat with /hello; and an empty one.
// data has XFS on vg/lv with /hello. Each hello holds the name of its file system.
func FileSystemDisks(t testing.TB) (root, data []byte) {
	t.Helper()
	const part, sector = 8 << 20, 512
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	host := Host{Modules: []string{"xfs", "dm_mod"}, Programs: []string{"mkfs.ext4", "mkfs.xfs", "lvm", "dmsetup"},
		DiskBytes: []int64{part, 5 * part}, Files: map[string][]byte{"/crash": []byte(crashScript)}, Timeout: 3 * hostTimeout}
	result, err := host.Run(t.Context(), nil, "/bin/dash", "/crash", OddName)
	must(err)
	packed, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, strings.NewReader(result.Printed)))
	if err != nil || result.Status != 0 {
		t.Fatalf("create file systems: %v: %.2000s", err, result.Printed)
	}
	disks, err := io.ReadAll(packed)
	must(err)
	dir := t.TempDir()
	must(run(t.Context(), dir, "sh", "-ec", `export LC_ALL=C.UTF-8; truncate -s 8M 2 3 4; printf ntfs >n; printf vfat >v
		mkntfs -FQ 2; ntfscp 2 n héllo; mkfs.vfat 3; mcopy -i 3 v ::hello`))
	parts := [][]byte{make([]byte, part), disks[:part]}
	for _, name := range []string{"2", "3", "4"} {
		content, err := os.ReadFile(filepath.Join(dir, name))
		must(err)
		parts = append(parts, content)
	}
	root = bytes.Join(parts, nil)
	for i := range uint32(4) { // the MBR
		entry := root[446+16*i:]
		entry[4] = 0x83
		binary.LittleEndian.PutUint32(entry[8:], (i+1)*part/sector)
		binary.LittleEndian.PutUint32(entry[12:], part/sector)
	}
	root[510], root[511] = 0x55, 0xaa
	return root, disks[part:]
}
