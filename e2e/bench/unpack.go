package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// cost is what some programs took.
type cost struct {
	wall, processor time.Duration
	memory          int64 // bytes by which the node's resident memory peaked above its level before
}

// unpacked measures `debvisor image create --file` of a compressed disk, next to the unpacking program and sha256sum.
func unpacked(ctx context.Context, b *bench) error {
	disk := filepath.Join(b.dir, "disk.raw")
	if err := writeDisk(disk); err != nil {
		return err
	}
	_, err := runAll(ctx, nil, []string{"zstd", "-q", disk}, []string{"gzip", disk}, []string{"sync", disk + ".zst", disk + ".gz"})
	if err != nil {
		return err
	}
	d, err := b.startNodes(ctx, "unpack", 1)
	if err != nil {
		return err
	}
	defer d.stop()
	for _, packed := range [][2]string{{"zstd", disk + ".zst"}, {"gzip", disk + ".gz"}} {
		var plain, ours []cost
		for turn := range b.turns {
			byHand, err := runAll(ctx, nil, []string{packed[0], "-qdk", packed[1]}, []string{"sha256sum", disk})
			if err = errors.Join(err, os.Remove(disk)); err != nil {
				return err
			}
			imported, err := b.importFile(ctx, d, fmt.Sprint(packed[0], turn), packed[1])
			if err != nil {
				return err
			}
			fmt.Printf("  %s, turn %d: %+v to %+v\n", packed[0], turn+1, imported, byHand)
			plain, ours = append(plain, byHand), append(ours, imported)
		}
		b.addUnpacked(packed[0], plain, ours)
		if err := os.Remove(packed[1]); err != nil {
			return err
		}
	}
	return nil
}

func (c cost) String() string {
	return fmt.Sprintf("%.2f s (%.2f s of processor)", c.wall.Seconds(), c.processor.Seconds())
}

func (b *bench) addUnpacked(program string, plain, ours []cost) {
	compare := func(of func(cost) time.Duration) (string, float64) {
		median := func(all []cost) float64 {
			slices.SortFunc(all, func(x, y cost) int { return cmp.Compare(of(x), of(y)) })
			return of(all[len(all)/2]).Seconds()
		}
		x, y := median(ours), median(plain)
		return fmt.Sprintf("%.2f (%.2f s to %.2f s)", x/y, x, y), x / y
	}
	text, ratio := compare(func(c cost) time.Duration { return c.wall })
	b.add(fmt.Sprintf("1 GiB from a %s file, to %[1]s -d and sha256sum", program), text, "at most 1.3", ratio <= 1.3)
	text, _ = compare(func(c cost) time.Duration { return c.processor })
	b.add("the same in processor time, command and node", text, "", false)
	peak := slices.MaxFunc(ours, func(x, y cost) int { return cmp.Compare(x.memory, y.memory) }).memory
	b.add("more memory of the node, at its peak", api.FormatSize(peak), "at most 64 MiB", peak <= 64*api.MiB)
}

// writeDisk writes a stand-in for a cloud image: half of it zeros, three eighths text, one eighth random bytes.
func writeDisk(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	source := rand.NewChaCha8([32]byte{})
	words := rand.NewZipf(rand.New(source), 1.2, 1, 1<<16)
	for at := int64(0); at < imageBytes && err == nil; at += api.MiB {
		piece := make([]byte, api.MiB)
		switch at / api.MiB % 8 {
		case 0:
			_, err = source.Read(piece)
		case 1, 2, 3:
			for piece = piece[:0]; int64(len(piece)) < api.MiB; {
				piece = fmt.Appendf(piece, "%x ", words.Uint64()*0x9e3779b1)
			}
		}
		if err == nil {
			_, err = f.Write(piece[:api.MiB])
		}
	}
	return errors.Join(err, f.Close())
}

// runAll runs programs one after the other, with further variables in their environment.
func runAll(ctx context.Context, env []string, commands ...[]string) (cost, error) {
	var c cost
	began := time.Now()
	for _, args := range commands {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Env = append(os.Environ(), env...)
		if out, err := cmd.CombinedOutput(); err != nil {
			return c, fmt.Errorf("%s: %w: %s", args[0], err, out)
		}
		c.processor += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	c.wall = time.Since(began)
	return c, nil
}

func (b *bench) importFile(ctx context.Context, d *dev, name, file string) (cost, error) {
	return costOnNode(ctx, d, []string{b.binary, "image", "create", name, "--file", file},
		[]string{b.binary, "image", "delete", name, "--yes"})
}

// costOnNode measures a command together with the only node of a cluster.
func costOnNode(ctx context.Context, d *dev, command, cleanup []string) (cost, error) {
	pid, err := d.pid("node1")
	if err != nil {
		return cost{}, err
	}
	before, err := usageOf(pid)
	const resetPeak = "5" // proc_pid_clear_refs(5)
	if err = errors.Join(err, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte(resetPeak), 0o200)); err != nil {
		return cost{}, err
	}
	env := []string{"DEBVISOR_ADDR=" + d.addresses[0], "DEBVISOR_CACERT=" + d.ca, "DEBVISOR_KEY=" + d.key}
	c, err := runAll(ctx, env, command)
	if err != nil {
		return c, err
	}
	after, err := usageOf(pid)
	status, errStatus := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	_, errPeak := fmt.Sscan(peak, &c.memory)
	c.processor, c.memory = c.processor+after.processor-before.processor, c.memory*api.KiB-before.resident
	_, errDelete := runAll(ctx, env, cleanup)
	return c, errors.Join(err, errStatus, errPeak, errDelete)
}
