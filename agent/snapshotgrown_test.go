package agent_test

import (
	"fmt"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins/sim"
)

func TestARollbackKeepsTheSizeOfAGrownDisk(t *testing.T) {
	t.Parallel()
	for _, memory := range []bool{false, true} {
		t.Run(fmt.Sprintf("memory=%v", memory), func(t *testing.T) {
			t.Parallel()
			h := one(t)
			h.log.must(t, fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.VersionMax}))
			web := vm("web")
			web.Disks = []api.Disk{{Name: "root", SizeBytes: api.MiB}}
			id := h.run(web)
			h.write("web-root", "before")
			h.task("t1", api.TaskSnapshot, "web", fmt.Sprintf(`{"name":"small","memory":%v}`, memory))
			h.untilTask("t1", api.TaskDone)
			h.edit("web", func(v *api.VM) { v.Disks = []api.Disk{{Name: "root", SizeBytes: 2 * api.MiB}} })
			grown := func(*fsm.View) bool {
				data, err := sim.ReadBytes(h.file("web-root"))
				return err == nil && int64(len(data)) == 2*api.MiB
			}
			h.until("the disk has grown", grown)
			h.write("web-root", "after")
			h.task("t2", api.TaskSnapshotRevert, "web", `{"name":"small"}`)
			h.untilTask("t2", api.TaskDone)
			h.untilState(id, api.InstanceRunning)
			if got := h.read("web-root"); got != "before" || !grown(nil) {
				t.Errorf("the disk holds %q; it has its larger size: %t", got, grown(nil))
			}
		})
	}
}
