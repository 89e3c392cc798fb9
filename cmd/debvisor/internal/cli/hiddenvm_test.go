//go:build linux

package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func TestAHiddenVMIsNotNamedByOtherObjects(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, t.TempDir())
	u.must("cluster set --forward-ports 20000-29999")
	u.must("network create inside --driver nat --subnet 10.80.0.0/24")
	u.must("backup-store create vault --url " + dir + "/vault --recovery-key-out " + dir + "/key")
	u.must("vm create ledger --memory 64MiB --disk 2MiB --network inside -l env=prod")
	u.must("vm create web --memory 64MiB --disk 2MiB --network inside")
	u.must("forward create one --vm ledger --port tcp/20022:22")
	u.must("forward create two --vm web --port tcp/20023:22")
	u.must("vm restart web")
	u.must("vm restart ledger")
	u.must("job schedule undo --action snapshot.delete --arg name=absent --vms env=prod --yes")
	u.exits(statusError, "job execute undo --wait", "ledger")
	u.says("job status undo", "ledger")
	u.exits(statusConflict, "node drain node1", "ledger")
	ada := u.deniedProd(`"*"`, `"vm"`)
	omits := func(command string) {
		got := ada.run(t, strings.Fields(command)...)
		if got.out == "" || strings.Contains(got.out+got.err, "ledger") {
			t.Errorf("%s: %+v", command, got)
		}
	}
	for _, command := range []string{"task list -o json", "forward list -o json"} {
		u.says(command, "ledger", "web")
		ada.says(command, "web")
		omits(command)
	}
	for _, command := range []string{"job status undo", "job status undo --run 1", "job history undo", "why job/undo", "diagnose job/undo",
		"health job/undo"} {
		omits(command + " -o json")
	}
	for reader, named := range map[*user]bool{u: true, ada: false} {
		c, err := reader.app().client()
		noError(t, err)
		metrics, err := c.MetricsText(t.Context())
		noError(t, err)
		instances, err := client.Resource[api.Instance](c, api.KindInstance).All(t.Context(), client.ListOptions{})
		noError(t, err)
		for _, text := range []string{string(metrics), fmt.Sprint(instances.Items)} {
			if !strings.Contains(text, "web") || strings.Contains(text, "ledger") != named {
				t.Errorf("want web, and ledger: %t, in %s", named, text)
			}
		}
	}
	u.says("job status undo --run 1", "ledger")
	ada.failsWith(statusNotFound, "forward show one", "one")
	ada.failsWith(statusNotFound, "why job_run/undo.1", "undo.1")
	u.must("vm delete ledger --yes")
	omits("task list -o json")
	u.must("node uncordon node1") // the failed drain has cordoned it
	u.must("trash restore ledger")
	u.must("vm stop ledger")
	u.must("vm rename ledger books")
	omits("task list -o json")
}
