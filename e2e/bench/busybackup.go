package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/lib/ranges"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
)

const (
	systemDiskSize = "6G" // 5 GiB stay free beside the reserves of three nodes
	rewrittenBytes = 1228 * api.MiB
	otherDiskBytes = 256 * api.MiB
)

// busyBackup backs up three disks in a shared pool to a slow store, while the guest keeps rewriting the one that is read last.
func busyBackup(ctx context.Context, b *bench) error {
	nas, err := os.MkdirTemp("/tmp", "dvnas") // QEMU must be able to enter it
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(nas) }()
	err = errors.Join(os.Chmod(nas, 0o711), os.Mkdir(nas+"/pool", 0o711), os.WriteFile(nas+"/pool/"+dir.SharedMark, nil, 0o600))
	if err != nil {
		return err
	}
	return b.withSystemDisk(ctx, func(m *movers) error {
		v := &sizedVM{movers: m}
		for _, command := range []string{
			"pool create nas --shared --path " + nas + "/pool",
			"backup-store create slow --url " + nas + "/store --recovery-key-out " + nas + "/key",
			"vm create db --memory 64MiB --network none --shutdown-timeout 1s --pool nas --disk 2GiB --off",
			"vm disk attach db logs --pool nas --size 2GiB",
			"vm disk attach db data --pool nas --size 2GiB",
			"vm start db",
		} {
			if err := v.debvisor(ctx, strings.Fields(command)...); err != nil {
				return err
			}
		}
		if err := v.run(ctx, "version"); err != nil { // which finds the VM's node
			return err
		}
		m.bench.dir = nas // for the reference file
		for disk, size := range []int64{otherDiskBytes, otherDiskBytes, rewrittenBytes} {
			v.disk = disk
			for part := range ranges.Pieces([]plugins.Range{{Length: size}}, 64*api.MiB) {
				if err := v.write(part); err != nil {
					return err
				}
			}
		}
		return v.backUpWhileRewriting(ctx)
	})
}

// withSystemDisk starts a cluster whose data directories share a small file system.
func (b *bench) withSystemDisk(ctx context.Context, measure func(*movers) error) (err error) {
	mount, err := os.MkdirTemp("/tmp", "dvlab")
	if err != nil {
		return err
	}
	image := filepath.Join(b.dir, "system.ext4")
	defer func() { err = errors.Join(err, os.Remove(mount), os.RemoveAll(image)) }()
	_, err = runAll(ctx, nil, []string{"truncate", "-s", systemDiskSize, image}, []string{"mkfs.ext4", "-m0", image},
		[]string{"mount", "-o", "loop", image, mount})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, syscall.Unmount(mount, syscall.MNT_DETACH)) }()
	return b.withMoversIn(ctx, mount, func(m *movers) error {
		var fs syscall.Statfs_t
		if err := syscall.Statfs(mount, &fs); err != nil {
			return err
		}
		b.add("free on the system disk", api.FormatSize(int64(fs.Bavail)*fs.Bsize/api.MiB*api.MiB), "", true)
		return measure(m)
	})
}

func (v *sizedVM) backUpWhileRewriting(ctx context.Context) error {
	qemuIO, err := v.openQemuIO()
	if err != nil {
		return err
	}
	tasks := client.Resource[api.Task](v.dev.client, api.KindTask)
	ended := make(chan error, 1)
	go func() {
		ended <- v.debvisor(ctx, strings.Fields("backup create db --store slow --name busy --bandwidth 19MiB")...)
	}()
	var task api.Task
	var writtenBytes int64
	for task.Attempt <= 1 && !task.Ended() && len(ended) == 0 {
		if strings.HasPrefix(task.Step, "storing") || writtenBytes > 0 { // before the capture, the reference would be outdated
			if err := qemuIO(fmt.Sprintf("write -q %d %d", writtenBytes%rewrittenBytes, 4*api.MiB)); err != nil {
				return err
			}
			writtenBytes += 4 * api.MiB
		}
		all, err := tasks.All(ctx, client.ListOptions{})
		if err != nil {
			return err
		}
		for _, t := range all.Items {
			if t.Verb == api.TaskBackup {
				task = t
			}
		}
	}
	if task.Attempt > 1 {
		return fmt.Errorf("the first attempt failed after the guest had written %s: %v", api.FormatSize(writtenBytes), task.Error)
	}
	if err := <-ended; err != nil {
		return err
	}
	out := v.bench.dir + "/extracted"
	err = v.debvisor(ctx, "backup", "extract", "busy", "--url", v.bench.dir+"/store", "--recovery-key", v.bench.dir+"/key", "--out", out)
	if err != nil {
		return err
	}
	reference := filepath.Join(v.bench.dir, referenceFile)
	_, differs := runAll(ctx, nil, []string{"qemu-img", "compare", "-f", "raw", "-F", "raw", reference, out + "/data.raw"})
	v.bench.add("first attempt has the bytes of its instant", "the guest wrote "+api.FormatSize(writtenBytes), "yes", differs == nil)
	return differs
}
