package location_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/debvisor/debvisor/internal/service/backup/location"
)

const mountInfo = `1 1 0:1 / / rw - ext4 none rw
2 1 0:2 / /tmp rw - tmpfs none rw
3 1 0:3 / /dev rw - devtmpfs none rw
4 1 0:4 / /var/tmp/disk rw - xfs none rw
5 1 0:5 / /mnt/nas rw - nfs4 none rw
6 1 0:6 / /srv/auto rw - autofs none rw
7 1 0:7 / /mnt/soft rw - nfs4 none rw,soft
`

func TestDirectoriesThatLoseBackupsAreFound(t *testing.T) {
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink("/dev", link); err != nil {
		t.Fatal(err)
	}
	host := location.Host{DataDir: "/tmp/node", Pools: map[string]string{"fast": "/srv/vms"}, Root: fstest.MapFS{
		"proc/self/mountinfo": {Data: []byte(mountInfo)},

		"etc/fstab": {Data: []byte("a / ext4\ne /mnt/nas nfs4\n#x /srv xfs\ns none swap\ng /srv/usb\\040disk/ ext4\nf /srv/auto nfs4")},

		"etc/systemd/system/srv-unit.mount": {Data: []byte("[Mount]\nWhere=/srv/unit\n")},
	}}
	for path, want := range map[string]string{ // under systemd, and in a development cluster
		"/srv/backups": "ok ok", "/mnt/nas/b": "ok ok", "/var/tmp/disk/b": "ok ok", "/tmp/node/b": "ok ok", "/srv/unit2": "ok ok",
		"/tmp/b": "unsafe ok", "/var/tmp": "unsafe ok", "/dev/b": "unsafe warning", link + "/new/b": "unsafe warning",
		"/srv/usb disk/b": "unsafe unsafe", "/srv/unit": "unsafe unsafe", "/srv/auto/b": "unsafe unsafe",
		"/mnt/other/b": "warning warning", "/srv/vms/b": "warning warning", "/mnt/soft/b": "warning warning",
	} {
		var got []string
		for _, host.Service = range []bool{true, false} {
			switch problem, unsafe := host.Check(path); {
			case unsafe:
				got = append(got, "unsafe")
			case problem != "":
				got = append(got, "warning")
			default:
				got = append(got, "ok")
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, want %s", path, got, want)
		}
	}
}
