package libvirt

import (
	"bytes"
	"context"
	"math"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/plugins"
)

// processSearchEvery is the pause before each search for a guest's QEMU, which a restore has yet to start.
const processSearchEvery = time.Second

// silentWork is work during which QEMU answers nothing, so only the I/O of its process shows progress.
type silentWork struct {
	guest      string // ID
	phase      string // may be empty
	totalBytes int64  // at most; 0: unknown
}

// run lifts the time limit of the calls that do makes on c, and ends them when they stall. Nobody else may use c.
func (w silentWork) run(ctx context.Context, c *conn, do func(context.Context) error) error {
	usual := c.patience
	c.patience = math.MaxInt64
	defer func() { c.patience = usual }()
	ctx, stop := progress.Watch(ctx, progress.StallLimit, nil)
	phase := progress.Begin(ctx, w.phase, w.totalBytes)
	defer phase.End()
	var following sync.WaitGroup
	defer following.Wait()
	following.Go(func() { w.follow(ctx, phase) })
	return stop(do(ctx))
}

// call is run for a single call.
func (w silentWork) call(ctx context.Context, c *conn, do func(*libvirt.Libvirt) error) error {
	return w.run(ctx, c, func(ctx context.Context) error { return c.call(ctx, do) })
}

func (w silentWork) follow(ctx context.Context, phase *progress.Phase) {
	pid := 0
	for pid == 0 {
		select {
		case <-ctx.Done():
			return
		case <-time.After(processSearchEvery):
			pid = qemuProcess(w.guest)
		}
	}
	stop := phase.Follow(pid)
	defer stop()
	<-ctx.Done()
}

// qemuProcess returns the process ID of a guest's QEMU, or 0.
func qemuProcess(id string) int {
	if pids := qemuProcesses(id); len(pids) > 0 {
		return pids[0]
	}
	return 0
}

func qemuProcesses(id string) (pids []int) {
	entries, _ := os.ReadDir("/proc") // the next search may succeed
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err == nil && isQEMU(pid, id) {
			pids = append(pids, pid)
		}
	}
	return pids
}

func isQEMU(pid int, id string) bool {
	arguments, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline") // it may have ended
	return bytes.Contains(arguments, []byte("\x00-uuid\x00"+id+"\x00"))
}

func (m *monitor) saving(guest string) silentWork {
	return silentWork{guest: guest, phase: "saving the VM's memory", totalBytes: m.memoryBytes}
}

func loading(guest string) silentWork {
	return silentWork{guest: guest, phase: "restoring the VM's memory"}
}

// memoryJob saves or loads a snapshot whose memory is stored in the first of the nodes.
func (m *monitor) memoryJob(ctx context.Context, work silentWork, command, snapshot string, nodes []string) error {
	return work.run(ctx, m.conn, func(ctx context.Context) error {
		err := m.ask(ctx, command, object{"job-id": jobID(snapshot), "tag": snapshot, "vmstate": nodes[0], "devices": nodes}, nil)
		if err != nil {
			return err
		}
		return m.finish(ctx, jobID(snapshot))
	})
}

// finishInterrupted waits for the memoryJob of an interrupted call, if there is one.
func (m *monitor) finishInterrupted(ctx context.Context, spec plugins.SnapshotSpec) error {
	return silentWork{guest: spec.DomainID}.run(ctx, m.conn, func(ctx context.Context) error { return m.finish(ctx, jobID(spec.ID)) })
}

// changeSnapshots runs a command that updates the reference counts of whole disks.
func (m *monitor) changeSnapshots(ctx context.Context, spec plugins.SnapshotSpec, command string, arguments object) error {
	return silentWork{guest: spec.DomainID}.run(ctx, m.conn, func(ctx context.Context) error { return m.ask(ctx, command, arguments, nil) })
}
