package agent_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// heldResize is a resize whose program runs until it is released.
type heldResize struct{ dir string }

func (r heldResize) configure(c *agent.Config) {
	resizeWith(fmt.Sprintf(`touch %[1]q/started; until test -e %[1]q/released; do sleep 0.02; done`, r.dir))(c)
}

func (r heldResize) started(*fsm.View) bool {
	_, err := os.Stat(filepath.Join(r.dir, "started"))
	return err == nil
}

func (r heldResize) release(t *testing.T) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(r.dir, "released"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

// beginResize doubles the volume "data", and returns its ID.
func (n *nas) beginResize() string {
	grown := *n.volume("data")
	grown.SizeBytes = 2 * api.GiB
	put(n.host, fsm.Volumes.Put, grown)
	return grown.ID
}

func vmOnData() api.VM {
	v := vm("web")
	v.Disks = []api.Disk{{Name: "data", Volume: "data"}}
	return v
}

func TestAVMWaitsForAProgramOnAnotherNode(t *testing.T) {
	t.Parallel()
	resize := heldResize{t.TempDir()}
	n, other := newNASPair(t, resize.configure)
	n.beginResize()
	n.until("the program runs", resize.started)
	id := other.create(vmOnData())
	other.until("the VM runs or waits", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return i.State == api.InstanceRunning || strings.Contains(i.Reason, n.name)
	})
	if other.instance(id).State == api.InstanceRunning {
		t.Fatal("the VM runs while another node writes to its disk")
	}
	resize.release(t)
	other.untilState(id, api.InstanceRunning)
}

func TestAVolumeStaysAnnouncedWhileItsProgramRuns(t *testing.T) {
	t.Parallel()
	resize := heldResize{t.TempDir()}
	n, _ := newNASPair(t, resize.configure)
	volume := n.beginResize()
	n.until("the program runs", resize.started)
	n.create(vmOnData()) // its reservation can end before the program does
	n.log.must(t, fsm.ReportWrites.Entry(fsm.NodeWrites{Node: n.name, Unconfirmed: []string{"marker"}}))
	n.until("the list is revised", func(*fsm.View) bool { return !n.announces("marker") })
	if !n.announces(volume) {
		t.Error("the volume is not listed")
	}
	resize.release(t)
	n.until("the volume is free", func(*fsm.View) bool { return !n.announces(volume) })
}

func TestAProgramDoesNotStartOnAVolumeThatAnotherNodeGotMeanwhile(t *testing.T) {
	t.Parallel()
	resize := heldResize{t.TempDir()}
	n, other := newNASPair(t, resize.configure)
	var proposed atomic.Bool
	assigned, proceed := context.WithCancel(t.Context())
	defer proceed()
	n.onWritesReport(func(fsm.Entry) error {
		proposed.Store(true)
		<-assigned.Done()
		return nil
	})
	volume := n.beginResize()
	n.until("the node acts", func(v *fsm.View) bool { return proposed.Load() || resize.started(v) })
	other.end() // or it would resize the volume itself
	other.create(vmOnData())
	proceed()
	n.until("the resize is refused", func(v *fsm.View) bool {
		return resize.started(v) || strings.Contains(fsm.Replicas.Get(v, api.ReplicaName(volume, n.name)).Reason, other.name)
	})
	if resize.started(nil) {
		t.Fatal("the program runs on the disk of another node's VM")
	}
	n.until("the volume is free", func(*fsm.View) bool { return !n.announces(volume) })
}

func TestAProgramWaitsUntilItsVolumeIsAnnounced(t *testing.T) {
	t.Parallel()
	obstacles := map[string]func(*nas) (remove func()){
		"the list is full": (*nas).fillList,
		"the entry does not commit": func(n *nas) func() {
			n.onWritesReport(func(fsm.Entry) error { return api.Errorf(api.CodeInvalid, "dropped") })
			return func() { n.log.twist.Store(nil) }
		},
	}
	for name, obstruct := range obstacles {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			resize := heldResize{t.TempDir()}
			resize.release(t)
			n, _ := newNASPair(t, resize.configure)
			remove := obstruct(n)
			resizeOutcome(n.host, "data")
			if resize.started(nil) {
				t.Fatal("the program ran unannounced")
			}
			remove()
			n.untilSize("data", 2*api.GiB)
		})
	}
}

// fillingStorage runs a program on the final file of each new volume, as a restore or an import does.
type fillingStorage struct{ plugins.Storage }

func (p fillingStorage) CreateVolume(ctx context.Context, pool plugins.PoolSpec, volume plugins.VolumeSpec) (plugins.Stored, error) {
	stored, err := p.Storage.CreateVolume(ctx, pool, volume)
	_, _ = plugins.RunProgram(ctx, time.Minute, nil, "true", stored.Source.Path)
	return stored, err
}

// readingResize runs a failing program on the volume before it grows it. FILE in its arguments stands for the volume.
type readingResize struct {
	plugins.Volumes
	args []string
}

func (r readingResize) GrowVolume(ctx context.Context, pool plugins.PoolSpec, id string, sizeBytes int64) (plugins.Stored, error) {
	args := slices.Clone(r.args)
	args[slices.Index(args, "FILE")] = filepath.Join(pool.Path, "volumes", id+".qcow2")
	_, _ = plugins.RunProgram(ctx, time.Minute, nil, "false", args...)
	return r.Volumes.GrowVolume(ctx, pool, id, sizeBytes)
}

func (n *nas) forbidAnnouncements() {
	n.onWritesReport(func(fsm.Entry) error {
		n.t.Error("a volume was announced")
		return nil
	})
}

func TestAProgramThatOnlyReadsAVolumeDoesNotAnnounceIt(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"convert", "FILE", "copy.qcow2"}, {"measure", "FILE"}, {"--read-only", "FILE"}} {
		t.Run(args[0], func(t *testing.T) {
			t.Parallel()
			n, _ := newNASPair(t, func(c *agent.Config) { c.Volumes[api.PoolDir] = readingResize{c.Volumes[api.PoolDir], args} })
			n.forbidAnnouncements()
			resizeOutcome(n.host, "data")
		})
	}
}

func TestFillingANewVolumeDoesNotAnnounceIt(t *testing.T) {
	t.Parallel()
	n, _ := newNASPair(t, func(c *agent.Config) { c.Storage[api.PoolDir] = fillingStorage{c.Storage[api.PoolDir]} })
	n.forbidAnnouncements()
	addVolume(n.host, "logs")
}

// lateResize calls before at the start of each resize.
type lateResize struct {
	plugins.Volumes
	before func()
}

func (r lateResize) GrowVolume(ctx context.Context, pool plugins.PoolSpec, id string, sizeBytes int64) (plugins.Stored, error) {
	r.before()
	return r.Volumes.GrowVolume(ctx, pool, id, sizeBytes)
}

func TestAResizeDoesNotRelyOnAVMThatArrivedAfterItBegan(t *testing.T) {
	t.Parallel()
	resize := heldResize{t.TempDir()}
	var began atomic.Bool
	assigned, proceed := context.WithCancel(t.Context())
	defer proceed()
	hold := func() {
		began.Store(true)
		<-assigned.Done()
	}
	n, _ := newNASPair(t, resize.configure, func(c *agent.Config) { c.Volumes[api.PoolDir] = lateResize{c.Volumes[api.PoolDir], hold} })
	volume := n.beginResize()
	n.until("the resize has begun", func(*fsm.View) bool { return began.Load() })
	n.create(vmOnData())
	proceed()
	n.until("the program runs", resize.started)
	if !n.announces(volume) {
		t.Error("the volume is not listed, although the VM can leave before the program ends")
	}
	resize.release(t)
}

// writingCaptures runs a program on the first disk when a capture is closed, as the removal of a dirty bitmap does.
type writingCaptures struct{ plugins.Changes }

type writingCapture struct {
	plugins.Capture
	file string
}

func (c writingCaptures) CaptureDisks(ctx context.Context, spec plugins.CaptureSpec) (plugins.Capture, error) {
	capture, err := c.Changes.CaptureDisks(ctx, spec)
	return writingCapture{capture, spec.Disks[0].Source.Path}, err
}

func (c writingCapture) Close(ctx context.Context, keep bool) error {
	_, err := plugins.RunProgram(ctx, time.Minute, nil, "true", c.file)
	return errors.Join(err, c.Capture.Close(ctx, keep))
}

func TestTheEndOfABackupAnnouncesOnlyTheDisksOfAStoppedVM(t *testing.T) {
	t.Parallel()
	nodes := make(chan agent.Node, 1)
	n, _ := newNASPair(t, func(c *agent.Config) {
		if c.Name != "node1" {
			return
		}
		c.Changes = writingCaptures{c.Hypervisor.(plugins.Changes)}
		c.Services = []agent.Service{{Run: func(ctx context.Context, node agent.Node) error {
			nodes <- node
			<-ctx.Done()
			return nil
		}}}
	})
	n.respond()
	node := <-nodes
	id := n.run(vmOnData())
	var announced atomic.Bool
	n.onWritesReport(func(fsm.Entry) error {
		announced.Store(true)
		return nil
	})
	backUp := func() {
		spec := plugins.CaptureSpec{Series: agent.StandbySeries, Mark: uuid.NewString()}
		if err := node.ReadVM(t.Context(), id, spec, func(context.Context, *agent.Captured) error { return nil }); err != nil {
			t.Fatal(err)
		}
	}
	backUp()
	if announced.Load() {
		t.Fatal("the disk of a running VM was listed, which would keep it from failing over")
	}
	n.power("web", api.PowerOff)
	n.untilState(id, api.InstanceStopped)
	backUp()
	if !announced.Load() {
		t.Error("the disk was not listed, although the VM can leave before the program ends")
	}
}
