package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/diskio"
	"github.com/debvisor/debvisor/plugins"
)

const (
	blockDiskBytes = 512 * api.MiB
	blockBytes     = 4 * api.KiB
	blockStride    = 257 * blockBytes // no two requests can be merged, and each is in another cluster
	blockRounds    = 3                // for each turn: short runs in rotation even out the drift of a disk
	blockGoal      = 0.95
)

// blockLoad is one run of qemu-img bench.
type blockLoad struct {
	verb         string // reads or writes
	depth, count int
	size, stride int64
}

func (l blockLoad) command(source plugins.Source, mode string) []string {
	args := []string{"qemu-img", "bench", "-t", "none", "-i", mode, "-f", source.Format, "-d", strconv.Itoa(l.depth),
		"-c", strconv.Itoa(l.count), "-s", fmt.Sprint(l.size), "-S", fmt.Sprint(l.stride), source.Path}
	if l.verb == "writes" {
		args = append(args, "-w", "--pattern=7")
	}
	return args
}

// filledDisk creates a qcow2 file without holes, and returns it with the I/O mode that the adapter chooses for it.
func filledDisk(ctx context.Context, path string) (plugins.Source, string, error) {
	source := plugins.Source{Path: path, Format: api.FormatQCOW2}
	fill := blockLoad{"writes", 1, int(blockDiskBytes / api.MiB), api.MiB, api.MiB}
	_, err := runAll(ctx, nil, []string{"qemu-img", "create", "-f", source.Format, path, fmt.Sprint(blockDiskBytes)},
		fill.command(source, diskio.Threads))
	disk := diskio.Disk{Source: source, FileSystem: diskio.FileSystem(source), Direct: true, IOThread: true}
	return source, diskio.ReadHost(os.DirFS("/")).Mode(disk), err
}

// blockLayer compares the adapter's I/O mode for a disk in an I/O thread with each of the others.
func blockLayer(ctx context.Context, b *bench) error {
	source, ours, err := filledDisk(ctx, filepath.Join(b.dir, "block.qcow2"))
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(source.Path) }()
	modes := []string{diskio.Threads, diskio.Native}
	if diskio.ReadHost(os.DirFS("/")).IOUring {
		modes = append(modes, diskio.IOUring)
	}
	for _, load := range []blockLoad{
		{"reads", 1, 5_000, blockBytes, blockStride}, {"reads", 32, 20_000, blockBytes, blockStride},
		{"writes", 1, 5_000, blockBytes, blockStride}, {"writes", 32, 20_000, blockBytes, blockStride},
	} {
		costs := map[string][]cost{}
		for round := range b.turns * blockRounds {
			for i := range modes {
				mode := modes[(round+i)%len(modes)]
				c, err := runAll(ctx, nil, load.command(source, mode))
				if err != nil {
					return err
				}
				costs[mode] = append(costs[mode], c)
			}
		}
		for _, other := range modes {
			if other == ours {
				continue
			}
			rate, cpu := speedup(costs[ours], costs[other])
			b.add(fmt.Sprintf("4 KiB %s at depth %d, %s to %s", load.verb, load.depth, ours, other),
				fmt.Sprintf("rate %.2f, per CPU second %.2f", rate, cpu), fmt.Sprint("at least ", blockGoal), min(rate, cpu) >= blockGoal)
		}
	}
	return nil
}

// speedup is the median, over pairs of runs, of how much more work the first does in a second and in a CPU second.
func speedup(first, second []cost) (rate, cpu float64) {
	var rates, cpus []float64
	for i := range first {
		rates = append(rates, second[i].wall.Seconds()/first[i].wall.Seconds())
		cpus = append(cpus, second[i].processor.Seconds()/first[i].processor.Seconds())
	}
	return median(rates), median(cpus)
}

// subclusters takes new linked clones with and without extended_l2 through the same loads.
func subclusters(ctx context.Context, b *bench) error {
	base, mode, err := filledDisk(ctx, filepath.Join(b.dir, "base.qcow2"))
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(base.Path) }()
	clone := plugins.Source{Path: filepath.Join(b.dir, "clone.qcow2"), Format: api.FormatQCOW2}
	defer func() { _ = os.Remove(clone.Path) }()
	const cluster, clusters = 64 * api.KiB, 4096
	steps := []struct {
		name string
		load blockLoad
	}{
		{"first 4 KiB write to each cluster", blockLoad{"writes", 32, clusters, blockBytes, cluster}},
		{"reading those clusters", blockLoad{"reads", 32, clusters, cluster, cluster}},
		{"filling them with 4 KiB writes", blockLoad{"writes", 32, 16 * clusters, blockBytes, blockBytes}},
	}
	costs := map[string][]cost{}
	for range b.turns {
		for _, extended := range []string{"on", "off"} {
			_, err := runAll(ctx, nil, []string{"qemu-img", "create", "-f", clone.Format, "-b", base.Path, "-F", base.Format,
				"-o", "extended_l2=" + extended, clone.Path})
			if err != nil {
				return err
			}
			for _, step := range steps {
				c, err := runAll(ctx, nil, step.load.command(clone, mode))
				if err != nil {
					return err
				}
				costs[step.name+extended] = append(costs[step.name+extended], c)
			}
		}
	}
	for _, step := range steps {
		rate, cpu := speedup(costs[step.name+"on"], costs[step.name+"off"])
		b.add(step.name+", with to without", fmt.Sprintf("rate %.2f, per CPU second %.2f", rate, cpu), "", false)
	}
	return nil
}
