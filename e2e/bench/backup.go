package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

const (
	scatteredWrites = 100
	scatteredBytes  = 4096
	largeDiskFactor = 10
	taskMemoryGoal  = 128 * api.MiB
)

// backupRun is one step of one program.
type backupRun struct {
	cost
	added int64 // bytes by which the store grew
}

// backups runs the backup engine and restic on the same raw image, each step in a process of its own.
func backups(ctx context.Context, b *bench) error {
	dir := filepath.Join(b.dir, "backup")
	defer func() { _ = os.RemoveAll(dir) }()
	dataBytes, err := writeFileSystem(ctx, dir)
	if err != nil {
		return err
	}
	b.add("ext4 image with the Go distribution, size of its files", api.FormatSize(dataBytes/api.MiB*api.MiB), "", false)
	ours, theirs := map[string][]backupRun{}, map[string][]backupRun{}
	for turn := range b.turns {
		if err := backupTurn(ctx, dir, uint64(turn), ours, theirs); err != nil {
			return err
		}
	}
	b.addBackup("first backup", ours["first"], theirs["first"], 0.7, 1.1)
	b.addBackup("after 100 scattered writes of 4 KiB", ours["next"], theirs["next"], 0.1, 0.4)
	b.addBackup("restore", ours["restore"], theirs["restore"], 0.7, 0)
	if err := b.compareCollection(ctx, dir); err != nil {
		return err
	}
	large, err := runBackupStep(ctx, dir, "large")
	if err != nil {
		return err
	}
	var peak int64
	for _, run := range slices.Concat(ours["first"], ours["next"], ours["restore"]) {
		peak = max(peak, run.memory)
	}
	for i, memory := range []int64{peak, large.memory} {
		b.add([]string{"peak memory of the process", "the same, backup and restore of ten times the data"}[i],
			fmt.Sprintf("%d MiB", memory/api.MiB), "at most 128 MiB", memory <= taskMemoryGoal)
	}
	return nil
}

func backupTurn(ctx context.Context, dir string, seed uint64, ours, theirs map[string][]backupRun) error {
	image, repo, target := filepath.Join(dir, "disk.raw"), filepath.Join(dir, "restic"), filepath.Join(dir, "target")
	env := []string{"RESTIC_PASSWORD=bench", "RESTIC_REPOSITORY=" + repo, "RESTIC_CACHE_DIR=" + filepath.Join(dir, "cache", "restic")}
	if _, err := runAll(ctx, env, []string{"restic", "init"}); err != nil {
		return err
	}
	for _, step := range []string{"first", "next", "restore"} {
		commands := [][]string{{"restic", "backup", image}}
		switch step {
		case "next":
			if err := scatter(dir, seed); err != nil {
				return err
			}
		case "restore":
			commands = [][]string{{"restic", "restore", "latest", "--target", target}}
		}
		if _, err := runAll(ctx, nil, []string{"sync", "--file-system", dir}); err != nil {
			return err
		}
		before := treeBytes(repo)
		restic, err := runAll(ctx, env, commands...)
		if err = errors.Join(err, os.RemoveAll(target)); err != nil {
			return err
		}
		run, err := runBackupStep(ctx, dir, step)
		if err != nil {
			return err
		}
		fmt.Printf("  %s: %v to %v\n", step, run.cost, restic)
		ours[step], theirs[step] = append(ours[step], run), append(theirs[step], backupRun{restic, treeBytes(repo) - before})
	}
	restored := filepath.Join(dir, "restored.raw")
	_, err := runAll(ctx, nil, []string{"cmp", image, restored})
	for _, path := range []string{repo, restored, filepath.Join(dir, "store"), filepath.Join(dir, "cache")} {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}

func (b *bench) addBackup(what string, ours, theirs []backupRun, timeGoal, bytesGoal float64) {
	add := func(figure, unit string, goal float64, of func(backupRun) float64) {
		var x, y []float64
		for i := range ours {
			x, y = append(x, of(ours[i])), append(y, of(theirs[i]))
		}
		ratio, limit := median(x)/median(y), ""
		if goal > 0 {
			limit = fmt.Sprint("at most ", goal)
		}
		b.add(what+", "+figure+" to restic", fmt.Sprintf("%.2f (%.2f to %.2f %s)", ratio, median(x), median(y), unit), limit, ratio <= goal)
	}
	add("time", "s", timeGoal, func(r backupRun) float64 { return r.wall.Seconds() })
	add("CPU time", "s", 0, func(r backupRun) float64 { return r.processor.Seconds() })
	if bytesGoal > 0 {
		add("bytes", "MiB", bytesGoal, func(r backupRun) float64 { return float64(r.added) / float64(api.MiB) })
	}
}

func runBackupStep(ctx context.Context, dir, step string) (run backupRun, err error) {
	self, err := os.Executable()
	if err != nil {
		return run, err
	}
	before := treeBytes(filepath.Join(dir, "store"))
	cmd := exec.CommandContext(ctx, self, "-backup-step", step, dir)
	cmd.Stderr = os.Stderr
	began := time.Now()
	out, err := cmd.Output()
	if err != nil {
		return run, fmt.Errorf("backup step %s: %w", step, err)
	}
	run.wall, run.processor = time.Since(began), cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime()
	run.added = treeBytes(filepath.Join(dir, "store")) - before
	run.memory, err = strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	return run, err
}

// writeFileSystem creates disk.raw, a file system with real sources and programs, and returns their size.
func writeFileSystem(ctx context.Context, dir string) (int64, error) {
	files := filepath.Join(dir, "files")
	goroot, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err = errors.Join(err, os.MkdirAll(files, 0o700)); err != nil {
		return 0, err
	}
	if _, err := runAll(ctx, nil, []string{"cp", "-r", strings.TrimSpace(string(goroot)) + "/", files}); err != nil {
		return 0, err
	}
	size := treeBytes(files)
	_, err = runAll(ctx, nil, []string{"chmod", "-R", "u+w", files},
		[]string{"/sbin/mke2fs", "-q", "-t", "ext4", "-d", files, filepath.Join(dir, "disk.raw"), fmt.Sprint(size/api.MiB*5/4+128, "M")})
	return size, errors.Join(err, os.RemoveAll(files))
}

// scatter writes random bytes at random places of the image, and lists them in changed.json, in place of a bitmap.
func scatter(dir string, seed uint64) error {
	f, err := os.OpenFile(filepath.Join(dir, "disk.raw"), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	source := rand.NewChaCha8([32]byte{byte(seed)})
	var changed []plugins.Range
	for _, page := range slices.Sorted(slices.Values(rand.New(source).Perm(int(info.Size() / scatteredBytes))[:scatteredWrites])) {
		content := make([]byte, scatteredBytes)
		_, _ = source.Read(content) // it cannot fail
		changed = append(changed, plugins.Range{Offset: int64(page) * scatteredBytes, Length: scatteredBytes})
		if _, err := f.WriteAt(content, int64(page)*scatteredBytes); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	raw, err := json.Marshal(changed)
	return errors.Join(err, f.Close(), os.WriteFile(filepath.Join(dir, "changed.json"), raw, 0o600))
}

// treeBytes is the size of all files below dir; 0 if it is missing.
func treeBytes(dir string) (size int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			size += info.Size()
		}
		return nil
	})
	return size
}
