package agent_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/scsi"
	"github.com/debvisor/debvisor/plugins/scsi/scsitest"
)

// simulated is the processes and volumes of a host with simulated guests, which open no file.
type simulated struct{ *host }

func (s simulated) Volume(_ context.Context, pool plugins.PoolSpec, id string) (plugins.Stored, error) {
	return plugins.Stored{Source: plugins.Source{Path: filepath.Join(pool.Path, id)}}, nil
}

func (s simulated) Using(string) ([]string, error) {
	var out []string
	domains, err := s.hv.Domains(context.Background())
	for _, d := range domains {
		if d.State != api.InstanceStopped {
			out = append(out, fmt.Sprintf("00000001.%d.%d", d.Gen, d.StartedAt.UnixNano()))
		}
	}
	return out, err
}

func (simulated) Boot() (string, error) { return "00000001", nil }

func (s simulated) Lives(name string) bool {
	all, err := s.Using("")
	return err != nil || strings.Contains(strings.Join(all, " "), name)
}

// onDisk gives a host a pool on a disk that others share.
func onDisk(h *host, disk *scsitest.Target) {
	disk.Mount(h.name, true)
	h.change = func(c *agent.Config) {
		c.Devices = scsi.New(scsi.Config{Dir: filepath.Join(h.dir, "devices"), Volumes: simulated{h}, Processes: simulated{h},
			Open: func(_ string, alone bool) (scsi.Device, error) { return disk.Open(h.name, alone) }})
	}
}

func poolOf(v *fsm.View, node string) api.PoolStatus {
	for _, p := range fsm.Nodes.Get(v, node).Pools {
		if p.Pool == "san" {
			return p
		}
	}
	return api.PoolStatus{}
}

// TestAVMOnASharedDiskComesBackOnceItsHostHasNoKey: no other node gets it before, and the old
// host gets no new key as long as it has the file system mounted.
func TestAVMOnASharedDiskComesBackOnceItsHostHasNoKey(t *testing.T) {
	t.Parallel()
	log, hosts := newLog(t, "node1", "node2")
	lost, other := hosts["node1"], hosts["node2"]
	path := t.TempDir()
	disk := scsitest.New("lun", path)
	onDisk(lost, disk)
	onDisk(other, disk)
	put(lost, fsm.Pools.Put, api.Pool{Meta: api.Meta{Name: "san"}, Driver: api.PoolDir, Path: path, Shared: true, Device: "/dev/mapper/san"})
	lost.start()
	other.start()
	lost.untilClass(api.HostClassC)
	other.untilClass(api.HostClassC)
	web := stored("web")
	web.Disks[0].Pool = "san"
	id := lost.run(web)
	i := lost.instance(id)
	if i.Guard != api.HAStorage || len(i.Holders) != 1 || disk.Keys()["node1"] == 0 {
		t.Fatalf("it runs as %+v, with the keys %v", i, disk.Keys())
	}
	lost.end()
	epoch := lost.epoch()
	log.must(t, fsm.ExpireNode.Entry(fsm.NodeExpire{Node: "node1", Epoch: epoch, Seq: fsm.Leases.Get(log.f.Read(), "node1").Seq}))
	args, err := json.Marshal(api.FenceArgs{Gen: i.Gen, From: "node1", FromEpoch: epoch})
	if err != nil {
		t.Fatal(err)
	}
	disk.Silence(true)
	other.task("first", api.TaskFence, "web", string(args))
	other.until("the next node is to try", func(v *fsm.View) bool { return fsm.Tasks.Get(v, "first").Attempt > 0 })
	disk.Silence(false)
	if err := disk.Write("node1"); err != nil {
		t.Errorf("nobody has shut it out: %v", err)
	}
	_, err = log.apply(fsm.AssignInstance.Entry(fsm.Assignment{VM: id, Gen: i.Gen, Node: "node2", Epoch: other.epoch()}))
	if api.CodeOf(err) != api.CodeConflict {
		t.Errorf("a VM whose old host may write is given to another: %v", err)
	}
	other.task("second", api.TaskFence, "web", string(args))
	other.untilTask("second", api.TaskDone)
	if disk.Write("node1") == nil || !errors.Is(disk.Write("node1"), scsi.ErrConflict) || disk.Write("node2") != nil {
		t.Errorf("the disk has the keys %v", disk.Keys())
	}
	log.must(t, fsm.FenceInstance.Entry(fsm.InstanceFence{VM: id, Gen: i.Gen, From: "node1", FromEpoch: epoch}))
	other.assign(id)
	other.untilState(id, api.InstanceRunning)

	lost.timings.Measure = 50 * time.Millisecond
	lost.start()
	lost.until("it says that it was shut out", func(v *fsm.View) bool { return strings.Contains(poolOf(v, "node1").Reason, "was fenced") })
	lost.until("the old guest is gone", func(*fsm.View) bool { _, here := lost.domain(id); return !here })
	disk.Mount("node1", false)
	lost.until("it may use the disk again", func(v *fsm.View) bool { return poolOf(v, "node1").Fences })
	if err := disk.Write("node1"); err != nil {
		t.Error(err)
	}
	if now := other.instance(id); now.Owner != "node2" || now.State != api.InstanceRunning {
		t.Errorf("after that it is %+v", now)
	}
}
