//go:build lab

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins/dir"
)

// The default tenant has the same objects on the same host, and shows what would have happened without the suspension.
func TestARealSuspensionOutlastsAFailoverAndARetention(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	guest := lab.TinyGuestFor(t)
	harness.Isolated(t, func(t *testing.T) {
		s := makeRealHosts(t)
		do := func(format string, args ...any) harness.Result {
			return s.Must(strings.Fields(fmt.Sprintf(format, args...))...)
		}
		pool := t.TempDir()
		if err := os.WriteFile(filepath.Join(pool, dir.SharedMark), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		do("pool create everywhere --path %s --shared", pool)
		do("image create tiny --file %s --format qcow2", guest.Disk)
		do("image share tiny")
		do("backup-store create vault --url %s/vault --recovery-key-out %[1]s/key", t.TempDir())
		do("tenant create acme")
		do("cluster set --trash-retention 1m")
		host := s.follower()
		tenants := []string{"acme", api.DefaultTenant}
		s.onlyOn(s.Nodes[host], func() {
			for _, tenant := range tenants {
				do("vm create web --tenant %s --memory 128MiB --image tiny --disk 256MiB --pool everywhere --ha lease --shutdown-timeout 5s", tenant)
			}
		})
		acme := &guests{Cluster: s.Cluster, t: t, conn: s.Client(10*time.Second, s.Others(s.Nodes[host])...), tenant: "acme"}
		acme.saysVM(t, "web", "GUEST-READY")
		acme.asksVM("web", "echo kept | dd of=/dev/vda bs=1M seek=200 conv=fsync; echo marked-$?", "marked-0")

		backups := func(tenant string) (names []string) {
			var all []api.Backup
			decode(t, do("backup list --tenant %s -o json", tenant), &all)
			for _, b := range all {
				if b.State == api.BackupReady {
					names = append(names, b.Name)
				}
			}
			return names
		}
		first := map[string]string{}
		for _, tenant := range tenants {
			do("backup-policy create often --tenant %s --all-vms --store vault --every 1m --keep-last 1", tenant)
		}
		for _, tenant := range tenants {
			harness.Until(t, 3*time.Minute, "a backup is complete", func() (bool, string) { return len(backups(tenant)) > 0, tenant })
			first[tenant] = backups(tenant)[0]
			do("volume create old --tenant %s --size 1MiB --pool everywhere", tenant)
			do("volume delete old --tenant %s", tenant)
		}

		was := instanceOf(t, acme.conn, "web")
		s.lost = s.Nodes[host]
		s.unplug(host)
		do("tenant suspend acme --reason unpaid")
		s.shellOf("web", was.Gen)
		harness.Until(t, 5*time.Minute, "the other tenant's backup and trash have expired", func() (bool, string) {
			left, trash := backups(api.DefaultTenant), do("trash list").Stdout
			return !slices.Contains(left, first[api.DefaultTenant]) && !strings.Contains(trash, "old"), fmt.Sprint(left, trash)
		})
		if left := backups("acme"); !slices.Contains(left, first["acme"]) {
			t.Errorf("%s has expired; the backups are %v", first["acme"], left)
		}
		if list := do("vm list --tenant acme").Stdout; !strings.Contains(list, "stopped") {
			t.Errorf("the VM of the suspended tenant:\n%s", list)
		}

		do("tenant resume acme")
		acme.saysVM(t, "web", "GUEST-READY")
		acme.asksVM("web", "echo $(dd if=/dev/vda bs=1M skip=200 count=1 | head -c 4)-end", "kept-end")
		do("trash restore volume/old --tenant acme")
	})
}
