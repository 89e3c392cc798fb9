package cli

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestAnImportBeforeVersion3UploadsImagesAndRemovesThemIfItFails(t *testing.T) {
	t.Parallel()
	var refusesVMs atomic.Bool
	u := userOfDev(t, t.TempDir()).throughProxy(t, func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case r.URL.Path == "/v1/version":
			_ = json.NewEncoder(w).Encode(api.Version{ClusterVersion: importVersion - 1})
		case refusesVMs.Load() && r.Method != http.MethodGet && strings.Contains(r.URL.Path, "/vms") && !r.URL.Query().Has("plan"):
			answerWithFailure(w)
		default:
			return false
		}
		return true
	})
	dir := t.TempDir()
	disk := writeIn(t, dir, "vm-100-disk-0.raw", strings.Repeat("x", int(api.MiB)))
	proxmox := writeIn(t, dir, "100.conf", "name: db\nmemory: 128\nscsi0: local:100/vm-100-disk-0.raw,size=1M\n")
	export, manifest := goodExport(t)
	writeExport(t, export, manifest)

	u.exits(statusConflict, "volume import data --file "+disk)
	u.exits(statusConflict, "vm import "+proxmox+" --node node1")
	for _, c := range []struct{ source, vm, image string }{{proxmox, "db", "db-scsi0"}, {export, "web", "web-root"}} {
		u.says("vm import "+c.source+" --plan", "+ image "+c.image)
		u.says("vm import "+c.source+" --plan -o json", c.image)

		refusesVMs.Store(true)
		u.refuses(map[string]string{"vm import " + c.source: injectedFailure})
		u.exits(statusNotFound, "image show "+c.image)

		refusesVMs.Store(false)
		u.must("vm import " + c.source)
		u.says("vm show "+c.vm+" -o json", c.image)
		u.exits(statusConflict, "vm import "+c.source, "--name")
	}

	u.must("vm delete db --purge --yes")
	writeIn(t, dir, "vm-100-disk-0.raw", strings.Repeat("y", int(api.MiB)))
	u.exits(statusConflict, "vm import "+proxmox, "db-scsi0") // the image of the first import has other data
}
