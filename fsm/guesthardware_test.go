package fsm_test

import (
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestAnOlderVMGetsNewHardwareOnlyOnRequest(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	epoch := c.upgradable()
	edit := func(v api.VM) api.GuestHardware {
		t.Helper()
		if out := put(c, fsm.VMs.Put, v); out.Err != nil {
			t.Fatal(out.Err)
		}
		return fsm.Instances.Get(c.f.Read(), c.db().ID).KeptHardware()
	}
	db := vm("db")
	db.Disks = []api.Disk{{Name: "root", SizeBytes: api.MiB}}
	edit(db)
	c.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: c.db().ID, Node: "node1", Epoch: epoch}))
	c.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: 3}))
	db = *c.db()
	db.HardwareVersion = api.HardwareVersionStable
	refused(t, "hardware version 4", put(c, fsm.VMs.Put, db), api.CodeUnavailable, "")
	c.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.VersionGuestHardware}))

	const long = "a-name-that-is-too-long-"
	db = *c.db()
	db.Disks = append(slices.Clone(db.Disks), api.Disk{Name: long + "a", SizeBytes: api.MiB}, api.Disk{Name: long + "b", SizeBytes: api.MiB})
	h := edit(db)
	serials := []string{h.Serial("root"), h.Serial(long + "a"), h.Serial(long + "b")}
	if h.GenerationID != "" || !slices.Equal(serials, []string{"", "a-name-that-is-too-l", "a-name-that-is-too-2"}) {
		t.Errorf("with two new disks: %+v", h)
	}
	for _, step := range []struct {
		setting string
		has     bool
	}{{api.On, true}, {"", true}, {api.Off, false}, {"", false}} {
		db = *c.db()
		db.GenerationID = step.setting
		if id := edit(db).GenerationID; (id != "") != step.has {
			t.Errorf("%+v: the generation ID is %q", step, id)
		}
	}
}
