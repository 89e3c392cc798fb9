//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestAnAppKeepsItsDataAndTheUsersEdits(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	for _, name := range []string{"debian-13", "newer"} {
		u.must("image create " + name + " --format raw --file " + writeIn(t, t.TempDir(), "disk.raw", name))
	}
	const install = "app install postgresql --name db --var memory=128MiB --var data_size=64MiB"
	u.withNewKey("viewer --role viewer").exits(statusOf(api.Errorf(api.CodeForbidden, "refused")), install)
	u.says(install+" -o json", `"state": "running"`)
	id := u.idOf("vm", "db")
	data := u.idOf("volume", "db-data")
	u.must("vm label db backup=daily")
	u.must("vm disk attach db extra --size 8MiB")
	u.says("app upgrade db -o json", `"unchanged": true`)

	u.says("app upgrade db --var image=newer -o json", `"state": "running"`)
	var vm api.VM
	decodeJSON(t, u.must("vm show db -o json"), &vm)
	if vm.ID != id || vm.Labels["backup"] != "daily" || len(vm.Disks) != 3 || vm.Disks[0].Image != "newer" || vm.Disks[1].Volume != "db-data" {
		t.Errorf("got %+v", vm)
	}
	u.says("trash list", "db-root")

	u.must("app remove db")
	u.says("app list -o json", "[]")
	u.exits(statusOf(api.Errorf(api.CodeConflict, "refused")), "app install nginx --name db", "db-data")
	u.must(install)
	if got := u.idOf("volume", "db-data"); got != data {
		t.Errorf("the volume %s became %s", data, got)
	}
}

func TestOnlyThoseWhoMayChangeAnAppSeeItsVariables(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("image create debian-13 --format raw --file " + writeIn(t, t.TempDir(), "disk.raw", "debian-13"))
	u.must("app install postgresql --name db --var memory=128MiB --var data_size=64MiB --var database=markerdb")
	u.withNewKey("developer --role developer").says("app show db -o json", "markerdb")
	viewer := u.withNewKey("viewer --role viewer")
	viewer.says("app show db -o json", "(not shown)")
	for _, command := range []string{"app show db", "app list", "history app/db", "app upgrade db --plan", "vm show db"} {
		if _, got := viewer.runOnly(t, strings.Fields(command+" -o json")); strings.Contains(got.out+got.err, "markerdb") {
			t.Errorf("%s shows a viewer the variable: %+v", command, got)
		}
	}
}
