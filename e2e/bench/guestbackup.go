package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/ranges"
	"github.com/debvisor/debvisor/plugins"
)

const (
	backedUpBytes     = 2 * api.GiB
	incrementBytes    = 256 * api.MiB
	guestWriteBytes   = 64 << 10
	undisturbedWindow = 3 * time.Second
)

// backedUpVM is the VM db, whose disk is full of random data.
type backedUpVM struct {
	*sizedVM
	stores int
}

// guestBackups measures backups through a cluster with real QEMU: what they cost, and what the guest notices.
func guestBackups(ctx context.Context, b *bench) error {
	return b.withMovers(ctx, func(m *movers) error {
		v := &backedUpVM{sizedVM: &sizedVM{movers: m, sizeBytes: backedUpBytes}}
		err := v.run(ctx, fmt.Sprintf("vm create db --memory 64MiB --network none --shutdown-timeout 1s --disk %dGiB", backedUpBytes/api.GiB))
		if err != nil {
			return err
		}
		for part := range ranges.Pieces([]plugins.Range{{Length: backedUpBytes}}, 64*api.MiB) {
			if err := v.write(part); err != nil {
				return err
			}
		}
		if err := v.compareCosts(ctx); err != nil {
			return err
		}
		return v.compareWrites(ctx)
	})
}

// inEmptyStore creates a store for work, and deletes it afterward.
func (v *backedUpVM) inEmptyStore(ctx context.Context, work func(store string) error) error {
	v.stores++
	store := fmt.Sprint("store", v.stores)
	if err := v.run(ctx, fmt.Sprintf("backup-store create %[1]s --url $DIR/%[1]s --recovery-key-out $DIR/%[1]s.key", store)); err != nil {
		return err
	}
	if err := work(store); err != nil {
		return err
	}
	if err := v.run(ctx, "backup-store delete "+store+" --yes"); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(v.bench.dir, store))
}

// costOf measures a command, with all processes of the cluster.
func (v *backedUpVM) costOf(ctx context.Context, command string) (diskCost, error) {
	if _, err := runAll(ctx, nil, []string{"sync", "--file-system", v.bench.dir}); err != nil {
		return diskCost{}, err
	}
	return costOfTree(func() error { return v.debvisor(ctx, strings.Fields(command)...) })
}

func (v *backedUpVM) compareCosts(ctx context.Context) error {
	figures := map[string][]float64{}
	for range v.bench.turns {
		peers, err := v.peerCosts(ctx)
		if err != nil {
			return err
		}
		err = v.inEmptyStore(ctx, func(store string) error {
			for _, step := range [][2]string{
				{"backup", "backup create db --name full --store " + store},
				{"restore", "backup restore full --name copy"},
			} {
				ours, err := v.costOf(ctx, step[1])
				if err != nil {
					return err
				}
				fmt.Printf("  %s: %v, %v of CPU; qemu-img: %v; restic: %v of CPU\n", step[0], ours.wall, ours.cpu, peers["convert"].wall,
					peers[step[0]].processor)
				figures[step[0]+" time"] = append(figures[step[0]+" time"], ours.wall.Seconds()/peers["convert"].wall.Seconds())
				figures[step[0]+" CPU"] = append(figures[step[0]+" CPU"], ours.cpu.Seconds()/peers[step[0]].processor.Seconds())
			}
			return v.run(ctx, "vm delete copy --purge --yes")
		})
		if err != nil {
			return err
		}
	}
	add := func(figure, key string, goal float64) {
		ratio := median(figures[key])
		v.bench.add(figure, fmt.Sprintf("%.2f", ratio), fmt.Sprint("at most ", goal), ratio <= goal)
	}
	add("full backup: time to qemu-img convert", "backup time", 1.1)
	add("full backup: CPU to restic", "backup CPU", 0.25)
	add("restore: time to qemu-img convert", "restore time", 1.1)
	add("restore: CPU to restic", "restore CPU", 0.6)
	return nil
}

// peerCosts runs the peers on a file with the disk's content. Like debvisor, qemu-img reads past the page cache, and flushes.
func (v *backedUpVM) peerCosts(ctx context.Context) (_ map[string]cost, err error) {
	dir, content := filepath.Join(v.bench.dir, "peers"), filepath.Join(v.bench.dir, referenceFile)
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	env := []string{"RESTIC_PASSWORD=bench", "RESTIC_REPOSITORY=" + dir + "/restic", "RESTIC_CACHE_DIR=" + dir + "/cache"}
	costs := map[string]cost{}
	for _, step := range []struct {
		name    string
		command []string
	}{
		{"init", []string{"restic", "init"}},
		{"convert", []string{"qemu-img", "convert", "-T", "none", "-t", "writeback", "-f", "raw", "-O", "qcow2", content, dir + "/converted"}},
		{"backup", []string{"restic", "backup", content}},
		{"restore", []string{"restic", "restore", "latest", "--target", dir + "/target"}},
	} {
		if _, err := runAll(ctx, nil, []string{"sync", "--file-system", v.bench.dir}); err != nil {
			return nil, err
		}
		if costs[step.name], err = runAll(ctx, env, step.command); err != nil {
			return nil, err
		}
	}
	return costs, nil
}

// writeRate is the number of scattered writes a second that the guest completes, one at a time, while work runs.
func (v *backedUpVM) writeRate(ctx context.Context, work func() error) (float64, error) {
	qemuIO, err := v.openQemuIO()
	if err != nil {
		return 0, err
	}
	ctx, stop := context.WithCancel(ctx)
	writes, began := 0, time.Now()
	var writer errgroup.Group
	writer.Go(func() error {
		for ; ctx.Err() == nil; writes++ {
			offset := (1 + rand.Int64N(backedUpBytes/guestWriteBytes-1)) * guestWriteBytes
			if err := qemuIO(fmt.Sprintf("write -q %d %d", offset, guestWriteBytes)); err != nil {
				return err
			}
		}
		return nil
	})
	err = work()
	stop()
	err = errors.Join(err, writer.Wait())
	return float64(writes) / time.Since(began).Seconds(), err
}

// writeRatio compares the guest's writes during a command with those at rest. For an increment, it runs the command once before.
func (v *backedUpVM) writeRatio(ctx context.Context, command string, incremental bool) (float64, error) {
	undisturbed, err := v.writeRate(ctx, func() error {
		settle(ctx, undisturbedWindow)
		return nil
	})
	if err != nil {
		return 0, err
	}
	if incremental {
		unlimited, _, _ := strings.Cut(command, " --bandwidth")
		if err := v.run(ctx, unlimited); err != nil {
			return 0, err
		}
		if err := v.write(plugins.Range{Offset: api.GiB, Length: incrementBytes}); err != nil {
			return 0, err
		}
		if _, err := runAll(ctx, nil, []string{"sync", "--file-system", v.bench.dir}); err != nil {
			return 0, err
		}
	}
	during, err := v.writeRate(ctx, func() error { return v.debvisor(ctx, strings.Fields(command)...) })
	fmt.Printf("  %s: %.0f writes a second, and %.0f at rest\n", command, during, undisturbed)
	return during / undisturbed, errors.Join(err, v.run(ctx, "version"))
}

// compareWrites also limits the bandwidth, because a backup at full speed competes with the guest for the cores and the disk.
func (v *backedUpVM) compareWrites(ctx context.Context) error {
	ratios := map[string][]float64{}
	measure := func(during, command string, incremental bool) error {
		ratio, err := v.writeRatio(ctx, command, incremental)
		ratios[during] = append(ratios[during], ratio)
		return err
	}
	report := func(during string, goal float64) {
		ratio := median(ratios[during])
		v.bench.add("guest's writes during "+during+", to none", fmt.Sprintf("%.2f", ratio), fmt.Sprint("at least ", goal), ratio >= goal)
	}
	for _, limit := range []string{"", " --bandwidth 20MiB"} {
		for range v.bench.turns {
			err := v.inEmptyStore(ctx, func(store string) error {
				command := "backup create db --store " + store + limit
				if err := measure("a full backup"+limit, command, false); err != nil {
					return err
				}
				return measure("an increment"+limit, command, true)
			})
			if err != nil {
				return err
			}
		}
		report("a full backup"+limit, 0.6)
		report("an increment"+limit, 0.9)
	}
	if err := v.run(ctx, "vm set db --standby-rpo 24h --standby-pool local"); err != nil {
		return err
	}
	for range v.bench.turns {
		if err := measure("a standby round", "standby sync db", true); err != nil {
			return err
		}
	}
	report("a standby round", 0.9)
	return nil
}
