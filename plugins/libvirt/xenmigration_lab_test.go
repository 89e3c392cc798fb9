//go:build lab

package libvirt_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// One dom0 cannot hold both copies of a guest, so the test records a departure and replays it as an arrival.
func TestMigrationInDom0(t *testing.T) {
	for _, mode := range []string{api.XenHVM, api.XenPVH} {
		t.Run(mode, func(t *testing.T) {
			x := newXenHost(t)
			spec := x.spec(mode)
			spec.Disks = []plugins.DiskSpec{x.disk(t, "root")}
			disk := spec.Disks[0].Source.Path
			xenOK(t, exec.Command("qemu-img", "amend", "-o", "lazy_refcounts=on", disk).Run())
			spec.Graphics = api.GraphicsVNC
			g := x.guest(t, spec)
			g.boot()
			g.run("mount /dev/xvda1 /disk && echo kept >/tmp/memory; echo mounted-$?", "mounted-0")
			const check = "cp /tmp/memory /disk && sync && cat /disk/memory"
			r := &recordedMigration{g: g, file: filepath.Join(x.config.StateDir, "stream")}
			if err := r.send(plugins.ErrUndecided); !errors.Is(err, plugins.ErrUndecided) || g.domain().State != api.InstancePaused {
				t.Fatalf("got %v and %+v, want a paused guest", err, g.domain())
			}
			if out, err := exec.Command("qemu-img", "check", disk).CombinedOutput(); err != nil {
				t.Errorf("the source has not released its disk: %v\n%s", err, out)
			}
			xenOK(t, x.open(t).Continue(t.Context(), spec.ID, spec.Gen))
			g.awaitAgent()
			g.run(check, "kept")
			xenOK(t, r.send(nil))
			if d := g.domain(); d.State != api.InstanceStopped {
				t.Fatalf("the source is %+v", d)
			}
			if err := r.receive(api.MiB); err == nil {
				t.Fatal("a truncated stream was accepted")
			}
			xenOK(t, r.receive(api.GiB))
			if d := g.domain(); d.State != api.InstancePaused || d.Gen != spec.Gen+1 || len(d.Drift) > 0 {
				t.Fatalf("the arrival is %+v", d)
			}
			xenOK(t, g.h.Continue(t.Context(), spec.ID, spec.Gen+1))
			g.openConsole()
			if mode == api.XenPVH {
				g.restartAgent(x)
			}
			g.awaitAgent()
			g.run(check, "kept")
		})
	}
}

type recordedMigration struct {
	g        *xenGuest
	file     string
	messages []string
}

func (r *recordedMigration) send(commit error) error {
	file, err := os.Create(r.file)
	xenOK(r.g.t, err)
	control, far := net.Pipe()
	var target sync.WaitGroup
	r.messages = nil
	target.Go(func() {
		lines := bufio.NewReader(far)
		for _, answer := range []string{"accepted", "prepared", "arrived"} {
			line, _ := lines.ReadString('\n')
			r.messages = append(r.messages, line)
			_, _ = io.WriteString(far, `{"`+answer+`":{}}`+"\n")
		}
	})
	err = r.g.h.Send(r.g.t.Context(), plugins.Departure{
		ID: r.g.spec.ID, Gen: r.g.spec.Gen, Control: control, Tell: func(plugins.Progress) {},
		Commit: func(context.Context, func() time.Duration) error { return commit },
		Dial: func(context.Context, string) (net.Conn, error) {
			near, far := net.Pipe()
			target.Go(func() { _, _ = io.Copy(file, far) })
			return near, nil
		},
	})
	_ = control.Close()
	target.Wait()
	return errors.Join(err, file.Close())
}

func (r *recordedMigration) receive(bytesMax int64) error {
	ctx, spec := r.g.t.Context(), r.g.spec
	file, err := os.Open(r.file)
	xenOK(r.g.t, err)
	control, far := net.Pipe()
	var source sync.WaitGroup
	source.Go(func() {
		stream, joined := net.Pipe()
		defer func() { _ = stream.Close() }()
		answers := bufio.NewReader(far)
		for i, line := range r.messages {
			if i == len(r.messages)-1 {
				source.Go(func() { _ = r.g.h.Join(ctx, spec.ID, "memory", joined) })
				if _, err := io.CopyN(stream, file, bytesMax); err == nil {
					_ = stream.Close()
				}
			}
			_, _ = io.WriteString(far, line)
			_, _ = answers.ReadString('\n')
		}
	})
	disk := spec.Disks[0].Source
	err = r.g.h.Receive(ctx, plugins.Arrival{
		ID: spec.ID, ClusterID: spec.ClusterID, Name: spec.Name, Gen: spec.Gen + 1,
		Files: map[string]plugins.Source{
			disk.Path: disk, spec.Boot.Kernel: {Path: spec.Boot.Kernel}, spec.Boot.Initrd: {Path: spec.Boot.Initrd},
		},
	}, control)
	r.g.t.Logf("received at most %d bytes: %v", bytesMax, err)
	_ = control.Close()
	source.Wait()
	return errors.Join(err, file.Close())
}

// restartAgent reopens the guest's channel, which Linux 6.12 does not reconnect for a program that has it open during a migration.
func (g *xenGuest) restartAgent(x *xenHost) {
	xenEventually(g.t, "the guest's shell", func() bool {
		_, err := io.WriteString(g.console, "echo resumed-$((6*7))\n")
		xenOK(g.t, err)
		log, err := os.ReadFile(filepath.Join(x.config.StateDir, g.spec.ID, "console.log"))
		return err == nil && strings.Contains(string(log), "resumed-42")
	})
	g.run("killall -9 qemu-ga; sleep 1; /usr/sbin/qemu-ga -m isa-serial -p /dev/hvc1 -t /run -f /run/p -d; echo started-$?", "started-0")
}

// awaitAgent waits until the guest has resumed its devices. Its serial port drops input before that.
func (g *xenGuest) awaitAgent() {
	xenEventually(g.t, "the guest agent", func() bool {
		_, err := g.h.GuestInfo(g.t.Context(), g.spec.ID)
		g.t.Log("guest agent:", err)
		return err == nil
	})
}
