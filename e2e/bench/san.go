package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/diskio"
	"github.com/debvisor/debvisor/plugins"
)

const sanGoal = 0.9

// sanVolume compares a filled qcow2 image on a block device with the same blocks of the raw device. A loop device stands in for the
// logical volume, whose mapping would cost both sides the same.
func sanVolume(ctx context.Context, b *bench) (err error) {
	file := filepath.Join(b.dir, "lun")
	defer func() { _ = os.Remove(file) }()
	if _, err := runAll(ctx, nil, []string{"fallocate", "--length", fmt.Sprint(blockDiskBytes + 32*api.MiB), file}); err != nil {
		return err
	}
	out, err := plugins.RunProgram(ctx, time.Minute, nil, "losetup", "--find", "--show", "--direct-io=on", file)
	if err != nil {
		return err
	}
	device := strings.TrimSpace(string(out))
	defer func() {
		_, detached := runAll(context.WithoutCancel(ctx), nil, []string{"losetup", "--detach", device})
		err = errors.Join(err, detached)
	}()
	image, _, err := filledDisk(ctx, device)
	if err != nil {
		return err
	}
	// The raw side stays behind the image's tables, which are in its first five clusters.
	raw := plugins.Source{Format: api.FormatRaw, Path: fmt.Sprintf(
		`json:{"driver":"raw","offset":%d,"size":%d,"file":{"driver":"host_device","filename":%q}}`, 5*64*api.KiB, blockDiskBytes, device)}
	for _, load := range []blockLoad{
		{"reads", 1, 5_000, blockBytes, blockStride}, {"reads", 32, 20_000, blockBytes, blockStride},
		{"writes", 1, 5_000, blockBytes, blockStride}, {"writes", 32, 20_000, blockBytes, blockStride},
	} {
		costs := map[plugins.Source][]cost{}
		for run := range 2 * b.turns * blockRounds {
			source := []plugins.Source{image, raw, raw, image}[run%4]
			c, err := runAll(ctx, nil, load.command(source, diskio.Native))
			if err != nil {
				return err
			}
			costs[source] = append(costs[source], c)
		}
		rate, cpu := speedup(costs[image], costs[raw])
		b.add(fmt.Sprintf("4 KiB %s at depth %d, qcow2 to raw", load.verb, load.depth),
			fmt.Sprintf("rate %.2f, per CPU second %.2f", rate, cpu), fmt.Sprint("a rate of at least ", sanGoal), rate >= sanGoal)
	}
	_, err = runAll(ctx, nil, []string{"qemu-img", "check", "-f", image.Format, device})
	return err
}
