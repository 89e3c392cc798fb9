package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
)

const (
	referenceFile  = "reference.raw" // gets every write of the guest
	scratchUsedMax = 16 * api.GiB    // an operation that writes holes must not fill the host's disk
	commandTimeout = 3 * time.Minute
)

// sizedVM is the VM db, with a backup and a standby. Its guest has no operating system; QEMU's monitor writes in its place.
type sizedVM struct {
	*movers
	sizeBytes int64
	disk      int // position of the disk that the guest writes
	running   bool
	standby   string // node
}

// withSizedVM starts a cluster on a sparse file system, because a pool accepts only volumes that fit into its free space.
func (b *bench) withSizedVM(ctx context.Context, sizeBytes int64, measure func(context.Context, *sizedVM) error) (err error) {
	if why := lab.Unavailable(); why != nil {
		b.add("real guests", "not measured: "+why.Error(), "", true)
		return nil
	}
	dir, err := os.MkdirTemp("/tmp", "dvlab") // the paths of sockets are short
	if err != nil {
		return err
	}
	image := filepath.Join(b.dir, "scratch.xfs")
	defer func() { err = errors.Join(err, os.Remove(dir), os.RemoveAll(image)) }()
	_, err = runAll(ctx, nil, []string{"truncate", "-s", "15T", image}, []string{"mkfs.xfs", "-m", "reflink=0", "-l", "size=64m", image},
		[]string{"mount", "-o", "loop,discard", image, dir})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, syscall.Unmount(dir, syscall.MNT_DETACH)) }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() { cancel(awaitOverflow(ctx, image)) }()
	return b.withMoversIn(ctx, dir, func(m *movers) error {
		v := &sizedVM{movers: m, sizeBytes: sizeBytes}
		if err := v.create(ctx); err != nil {
			return err
		}
		return measure(ctx, v)
	})
}

func awaitOverflow(ctx context.Context, image string) error {
	for ctx.Err() == nil {
		var stat syscall.Stat_t
		if err := syscall.Stat(image, &stat); err != nil {
			return err
		}
		if stat.Blocks*512 > scratchUsedMax {
			return fmt.Errorf("the cluster has written more than %s", api.FormatSize(scratchUsedMax))
		}
		time.Sleep(time.Second)
	}
	return nil
}

func (v *sizedVM) create(ctx context.Context) error {
	create := fmt.Sprintf("vm create db --memory 64MiB --network none --shutdown-timeout 1s --disk %dGiB", v.sizeBytes/api.GiB)
	err := v.run(ctx, create, "pool create second",
		"backup-store create vault --url $DIR/vault --recovery-key-out $DIR/vault.key",
		"backup-store create empty --url $DIR/empty --recovery-key-out $DIR/empty.key")
	if err != nil {
		return err
	}
	for _, r := range v.data() {
		if err := v.write(r); err != nil {
			return err
		}
	}
	return v.run(ctx, "backup create db --store vault --name first", "vm set db --standby-rpo 24h --standby-pool local")
}

// data is 256 MiB: at the start, across 4 GiB or else in the middle, and at the end.
func (v *sizedVM) data() []plugins.Range {
	const part = 64 * api.MiB
	middle := min(4*api.GiB, v.sizeBytes/2)
	return []plugins.Range{{Length: part}, {Offset: middle - part, Length: 2 * part}, {Offset: v.sizeBytes - part, Length: part}}
}

// change overwrites 1 MiB in each part of the data.
func (v *sizedVM) change() error {
	for _, r := range v.data() {
		if err := v.write(plugins.Range{Offset: r.Offset, Length: api.MiB}); err != nil {
			return err
		}
	}
	return nil
}

func (v *sizedVM) write(r plugins.Range) error {
	content := make([]byte, r.Length)
	if _, err := rand.Read(content[512:]); err != nil { // the BIOS must find no boot sector
		return err
	}
	file := filepath.Join(v.bench.dir, "content")
	if err := os.WriteFile(file, content, 0o644); err != nil {
		return err
	}
	if err := v.qemuIO(fmt.Sprintf("write -q -s %s %d %d", file, r.Offset, r.Length)); err != nil {
		return err
	}
	reference, err := os.OpenFile(filepath.Join(v.bench.dir, referenceFile), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = reference.WriteAt(content, r.Offset)
	return errors.Join(err, reference.Close())
}

// discardFreeSpace does what fstrim does.
func (v *sizedVM) discardFreeSpace() error {
	const requestMax = 2*api.GiB - api.MiB
	var commands []string
	var at int64
	for _, r := range v.data() {
		for ; at < r.Offset; at += requestMax {
			commands = append(commands, fmt.Sprintf("discard -q %d %d", at, min(requestMax, r.Offset-at)))
		}
		at = r.Offset + r.Length
	}
	return v.qemuIO(commands...)
}

// qemuIO runs commands of qemu-io on the guest's disk, and flushes it.
func (v *sizedVM) qemuIO(commands ...string) error {
	run, err := v.openQemuIO()
	if err != nil {
		return err
	}
	for _, command := range append(commands, "flush") {
		if err := run(command); err != nil {
			return err
		}
	}
	return nil
}

// openQemuIO returns a function that runs one command of qemu-io on the guest's disk.
func (v *sizedVM) openQemuIO() (func(command string) error, error) {
	daemon := v.daemons[v.vmAt]
	domain, err := daemon.DomainLookupByUUID(libvirt.UUID(uuid.MustParse(v.vm)))
	if err != nil {
		return nil, err
	}
	answer, err := daemon.QEMUDomainMonitorCommand(domain, `{"execute":"query-block"}`, 0)
	if err != nil {
		return nil, err
	}
	var disks struct{ Return []struct{ Qdev string } }
	if json.Unmarshal([]byte(answer), &disks) != nil || len(disks.Return) <= v.disk {
		return nil, fmt.Errorf("query-block lists no disk: %s", answer)
	}
	const humanMonitor = 1
	return func(command string) error {
		answer, err := daemon.QEMUDomainMonitorCommand(domain, fmt.Sprintf("qemu-io -d %s %q", disks.Return[v.disk].Qdev, command), humanMonitor)
		if err != nil {
			return err
		}
		if answer != "" {
			return fmt.Errorf("qemu-io %s: %s", command, answer)
		}
		return nil
	}, nil
}

// checkBytes compares the guest's writes with a restore of the next backup.
func (v *sizedVM) checkBytes(ctx context.Context) error {
	err := v.run(ctx, "backup create db --store vault --name last", "backup restore last --name last", "vm export last --out $DIR/last")
	if err != nil {
		return err
	}
	_, err = runAll(ctx, nil, []string{"qemu-img", "compare", "-f", "raw", filepath.Join(v.bench.dir, referenceFile),
		filepath.Join(v.bench.dir, "last", "last-root.qcow2")})
	return err
}

func (v *sizedVM) setPower(ctx context.Context, on bool) error {
	switch {
	case on == v.running:
		return nil
	case on:
		return v.run(ctx, "vm start db")
	}
	return v.run(ctx, "vm stop db --force")
}

// run runs commands of debvisor, and waits for the work that each leaves to the cluster.
func (v *sizedVM) run(ctx context.Context, commands ...string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	for _, command := range commands {
		values := map[string]string{"DIR": v.bench.dir, "STANDBY": v.standby}
		for i, node := range v.lab.Nodes() {
			if i != v.vmAt && node.Name != v.standby {
				values["THIRD"] = node.Name
			}
		}
		command = os.Expand(command, func(name string) string { return values[name] })
		if err := v.debvisor(ctx, strings.Fields(command)...); err != nil {
			return err
		}
		for err := v.observe(ctx); err != nil; err = v.observe(ctx) {
			if ctx.Err() != nil {
				return fmt.Errorf("after debvisor %s: %w", command, err)
			}
		}
	}
	return nil
}

// observe notes where the VM and its standby are. It fails while the cluster is still working on a disk.
func (v *sizedVM) observe(ctx context.Context) error {
	const window = 300 * time.Millisecond
	used, err := costOfWaiting(window)
	if err != nil {
		return err
	}
	if used.cpu > window/4 {
		return fmt.Errorf("the cluster is busy: %v of CPU in %v", used.cpu, used.wall)
	}
	c := v.dev.client
	standbys, err := c.Standbys(ctx, api.DefaultTenant)
	if err != nil {
		return err
	}
	for _, s := range standbys {
		if s.State != api.StandbyReady {
			return fmt.Errorf("the standby of %s is %s: %s", s.VM, s.State, s.Reason)
		}
		if s.VM == "db" {
			v.standby = s.Node
		}
	}
	tasks, err := client.Resource[api.Task](c, api.KindTask).All(ctx, client.ListOptions{})
	if err != nil {
		return err
	}
	for _, task := range tasks.Items {
		if !task.Ended() {
			return fmt.Errorf("task %s of %s has not ended", task.Name, task.Object)
		}
	}
	vm, _, err := client.Resource[api.VM](c, api.KindVM).Get(ctx, api.DefaultTenant, "db", client.ReadOptions{})
	if err != nil {
		return err
	}
	instance, _, err := client.Resource[api.Instance](c, api.KindInstance).Get(ctx, "", vm.ID, client.ReadOptions{})
	if err != nil {
		return err
	}
	v.vm = vm.ID
	v.vmAt = slices.IndexFunc(v.lab.Nodes(), func(n *lab.Node) bool { return n.Name == instance.Owner })
	v.running = instance.State == api.InstanceRunning
	if instance.Migration != nil || v.running != vm.On() {
		return fmt.Errorf("the VM is migrating, or %s", instance.State)
	}
	return nil
}

func costOfWaiting(d time.Duration) (diskCost, error) {
	return costOfTree(func() error {
		time.Sleep(d)
		return nil
	})
}

// costOfTree measures the CPU time of all processes below this one while work runs.
func costOfTree(work func() error) (diskCost, error) {
	before, err := treeCPU()
	if err != nil {
		return diskCost{}, err
	}
	began := time.Now()
	if err := work(); err != nil {
		return diskCost{}, err
	}
	after, err := treeCPU()
	return diskCost{cpu: after - before, wall: time.Since(began)}, err
}

// treeCPU is the CPU time of the descendants of this process, including those that have ended. See proc_pid_stat(5).
func treeCPU() (time.Duration, error) {
	const tick = 10 * time.Millisecond
	paths, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return 0, err
	}
	self := strconv.Itoa(os.Getpid())
	children := map[string][]string{}
	used := map[string]time.Duration{}
	for _, path := range paths {
		raw, err := os.ReadFile(path)
		if err != nil {
			continue // it has ended
		}
		pid := filepath.Base(filepath.Dir(path))
		fields := strings.Fields(string(raw[strings.LastIndexByte(string(raw), ')')+1:]))
		children[fields[1]] = append(children[fields[1]], pid)
		times := fields[11:15] // utime, stime, cutime, cstime
		if pid == self {
			times = times[2:]
		}
		for _, field := range times {
			ticks, err := strconv.Atoi(field)
			if err != nil {
				return 0, err
			}
			used[pid] += time.Duration(ticks) * tick
		}
	}
	var total time.Duration
	for queue := []string{self}; len(queue) > 0; queue = append(queue[1:], children[queue[0]]...) {
		total += used[queue[0]]
	}
	return total, nil
}
