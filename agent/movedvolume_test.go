package agent_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// TestTwoPoolsInOnePlaceLoseNoVolume: what one of them finds of the other looks like
// what a move has left.
func TestTwoPoolsInOnePlaceLoseNoVolume(t *testing.T) {
	t.Parallel()
	h := one(t)
	id := h.run(vm("web"))
	h.write("web-root", "kept")
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(filepath.Join(h.dir, "pools", fsm.DefaultPool), link); err != nil {
		t.Fatal(err)
	}
	put(h, fsm.Pools.Put, api.Pool{Meta: api.Meta{Name: "again"}, Driver: api.PoolDir, Path: link})
	h.addPool("last") // is looked at after that one
	h.end()
	spec := plugins.PoolSpec{Name: "last", Path: filepath.Join(h.dir, "pools", "last")}
	if _, err := h.storage.CreateVolume(t.Context(), spec, plugins.VolumeSpec{ID: h.volume("web-root").ID, SizeBytes: api.GiB, Format: api.FormatQCOW2}); err != nil {
		t.Fatal(err)
	}
	h.start()
	h.until("the pools were looked at", func(*fsm.View) bool { return h.files("web-root") != "last,"+fsm.DefaultPool })
	if h.files("web-root") != fsm.DefaultPool {
		t.Fatalf("the volume is in %q", h.files("web-root"))
	}
	refuse := func(task string) {
		t.Helper()
		h.move(task, "web-root", "again")
		if task := h.leadTask(task); task.State != api.TaskFailed || !strings.Contains(task.Error.Error(), "same storage") {
			t.Errorf("a move to the place where the volume is: %+v", task)
		}
		if h.files("web-root") != fsm.DefaultPool || h.read("web-root") != "kept" || h.volume("web-root").Pool != fsm.DefaultPool {
			t.Fatalf("the volume is in %q, its row says %s", h.files("web-root"), h.volume("web-root").Pool)
		}
	}
	refuse("running")
	h.power("web", api.PowerOff)
	h.untilState(id, api.InstanceStopped)
	refuse("off")
}

// TestOtherNodesFindAVolumeWhereItMovedTo, although they have seen it where it was.
func TestOtherNodesFindAVolumeWhereItMovedTo(t *testing.T) {
	t.Parallel()
	from, to := pair(t)
	at := map[string]string{"nfs": t.TempDir(), "san": t.TempDir()}
	for name, path := range at {
		put(from, fsm.Pools.Put, api.Pool{Meta: api.Meta{Name: name}, Driver: api.PoolDir, Path: path, Shared: true})
	}
	user := func(volume string) string {
		v := vm("uses-" + volume)
		v.Disks = []api.Disk{{Name: "data", Volume: volume}}
		return to.run(v)
	}
	for _, name := range []string{"seen", "moved"} {
		put(from, fsm.Volumes.Put, api.Volume{Meta: api.Meta{Name: name, Tenant: api.DefaultTenant}, Pool: "nfs", SizeBytes: api.GiB, Node: from.name})
		from.untilSize(name, api.GiB)
	}
	user("seen") // node2 lists the pool
	from.move("t1", "moved", "san")
	if task := from.leadTask("t1"); task.State != api.TaskDone {
		t.Fatalf("the task is %+v", task)
	}
	disk := plugins.Source{Path: filepath.Join(at["san"], "volumes", from.volume("moved").ID+".qcow2"), Format: api.FormatQCOW2}
	if err := to.hv.GrowDisk(t.Context(), user("moved"), disk, 0); err != nil {
		t.Errorf("the guest does not use the disk where it is: %v", err)
	}
}

// whileCopied does something in the middle of the first copy.
type whileCopied struct {
	plugins.Volumes
	do func()
}

func (v whileCopied) CopyVolume(ctx context.Context, pool plugins.PoolSpec, volume plugins.VolumeSpec, from plugins.Stored, progress func(int)) (plugins.Stored, error) {
	stored, err := v.Volumes.CopyVolume(ctx, pool, volume, from, progress)
	v.do()
	return stored, err
}

// TestAVolumeIsEditedWhileItIsCopied: it moves all the same, and ends as large as was
// asked for.
func TestAVolumeIsEditedWhileItIsCopied(t *testing.T) {
	t.Parallel()
	var h *host
	var once sync.Once
	edit := func() {
		v := *h.volume("data")
		v.Labels, v.SizeBytes = map[string]string{"a": "b"}, 2*api.GiB
		put(h, fsm.Volumes.Put, v)
	}
	h = one(t, func(h *host) {
		h.change = func(c *agent.Config) {
			c.Volumes[api.PoolDir] = whileCopied{c.Volumes[api.PoolDir], func() { once.Do(edit) }}
		}
	})
	h.addPool("fast")
	put(h, fsm.Volumes.Put, api.Volume{Meta: api.Meta{Name: "data", Tenant: api.DefaultTenant}, Pool: fsm.DefaultPool, SizeBytes: api.GiB, Node: h.name})
	h.untilSize("data", api.GiB)
	h.move("t1", "data", "fast")
	if task := h.leadTask("t1"); task.State != api.TaskDone {
		t.Fatalf("the task is %+v", task)
	}
	h.untilSize("data", 2*api.GiB)
	h.wantMoved("data", "fast")
}
