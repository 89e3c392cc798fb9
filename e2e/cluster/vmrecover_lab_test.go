//go:build lab

package cluster_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

func TestARealGuestRecoversItsLostDisksFromTheNewestCopy(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	guest := lab.TinyGuestFor(t)
	harness.Isolated(t, func(t *testing.T) {
		s := makeRealHosts(t)
		r := replicated{s.Cluster, t}
		s.Must("image", "create", "vmlinuz", "--file", guest.Kernel, "--format", api.FormatRaw)
		s.Must("image", "create", "initrd", "--file", guest.Initrd, "--format", api.FormatRaw)
		s.Must("backup-store", "create", "vault", "--url", s.Dir+"/vault", "--recovery-key-out", s.Dir+"/key")
		r.apply(`vm "web" {
  cpus   = 1
  memory = "160MiB"
  boot {
    kernel = "vmlinuz"
    initrd = "initrd"
    args   = "` + lab.KernelArgs + `"
  }
  disk "root" { size = "16MiB" }
  disk "data" { size = "16MiB" }
  standby { rpo = "1h" }
}`)
		instance, shell := s.shellOf("web", 0)
		write := func(text string) {
			shell("echo -n "+text+" | dd of=/dev/vda conv=fsync", "records out")
			shell("echo -n "+text+" | dd of=/dev/vdb conv=fsync", "records out")
		}
		loseAndRecover := func(want string, volumes ...string) {
			for _, volume := range volumes {
				r.check(os.Remove(r.file(volume)))
			}
			harness.Until(t, 3*time.Minute, "the loss is noticed", func() (bool, string) {
				copies := s.Run("vm", "copies", "web").Stdout
				lost := 0
				for line := range strings.Lines(copies) {
					if strings.Contains(line, "disk/") && strings.Contains(line, " lost") {
						lost++
					}
				}
				return lost >= len(volumes), copies
			})
			s.Must("vm", "recover", "web", "--yes")
			instance, shell = s.shellOf("web", instance.Gen)
			shell("echo $(head -c4 /dev/vda)-$(head -c4 /dev/vdb)", want)
		}

		write("AAAA")
		s.Must("standby", "sync", "web")
		write("BBBB")
		s.Must("backup", "create", "web", "--store", "vault")
		write("CCCC")
		loseAndRecover("CCCC-BBBB", "web-data")

		write("DDDD")
		s.Must("standby", "sync", "web")
		write("EEEE")
		loseAndRecover("DDDD-DDDD", "web-root", "web-data")
	})
}
