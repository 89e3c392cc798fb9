// Package writebarrier waits for writes that outlived their process. A killed program can leave a write in the kernel's NFS
// client, which sends it whenever the server responds again, also after another host has taken the file over.
//
// The barrier can block in the kernel beyond SIGKILL, so it runs in a child process.
package writebarrier

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/internal/lib/mounttable"
)

// Word is the first argument with which debvisor and the supervisor's program call Main.
const Word = "write-barrier"

const (
	retryInterval = time.Second // between two attempts, and between two looks at the list
	linksMax      = 40          // symbolic links in a path, as in Linux
)

// remoteTypes are the file systems that other hosts can write to as well.
var remoteTypes = []string{"nfs", "nfs4", "cifs", "smb3", "ceph", "lustre", "gfs2", "ocfs2", "9p", "virtiofs", "fuse"}

// File is a file on a network or cluster file system. It need not exist.
type File struct {
	Path   string `json:"path"`
	Type   string `json:"type"`   // of its file system
	Device string `json:"device"` // of its file system, as MAJOR:MINOR
	Volume string `json:"volume"` // ID
	Pool   string `json:"pool"`
}

// Locate describes the file at an absolute path, and reports whether it needs a barrier. It follows symbolic links on local
// file systems only, so an unreachable server does not block it.
func Locate(mounts mounttable.Table, path string) (File, bool) {
	path = resolve(mounts, filepath.Clean(path))
	mount := mounts.Of(path)
	return File{Path: path, Type: mount.Type, Device: mount.Device}, remote(mount)
}

func remote(mount mounttable.Entry) bool {
	family, _, _ := strings.Cut(mount.Type, ".")
	return slices.Contains(remoteTypes, family)
}

func resolve(mounts mounttable.Table, path string) string {
	done := "/"
	rest := path[1:]
	for links := 0; rest != "" && links < linksMax; {
		name, after, _ := strings.Cut(rest, "/")
		next := filepath.Join(done, name)
		if mount := mounts.Of(next); remote(mount) || mount.Type == "autofs" {
			break
		}
		target, err := os.Readlink(next)
		if err != nil {
			done = next
			rest = after
			continue
		}
		links++
		if filepath.IsAbs(target) {
			done = "/"
		}
		rest = strings.TrimPrefix(target, "/") + "/" + after
	}
	return filepath.Join(done, rest)
}

// Program is the command line by which this program runs Main.
func Program() []string { return []string{"/proc/self/exe", Word} }

// Await blocks until no earlier write to the listed files can still arrive, or until ctx ends. It runs program until that
// succeeds, and starts over when the list changes. complain receives the first failure.
func Await(ctx context.Context, program []string, list func() ([]File, error), complain func(error)) error {
	ticker := time.NewTicker(retryInterval)
	defer ticker.Stop()
	for first := true; ; first = false {
		err := attempt(ctx, program, list, ticker.C)
		if err == nil || ctx.Err() != nil {
			return err
		}
		if first {
			complain(err)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
		}
	}
}

func attempt(ctx context.Context, program []string, list func() ([]File, error), ticks <-chan time.Time) error {
	files, err := list()
	if err != nil || len(files) == 0 {
		return err
	}
	child, kill := context.WithCancel(ctx)
	defer kill()
	exited := make(chan error, 1)
	go func() { exited <- run(child, program, files) }() // nothing can wait for a child that is blocked in the kernel
	for {
		select {
		case err := <-exited:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-ticks:
		}
		if now, err := list(); err == nil && !slices.Equal(now, files) {
			kill()
			return attempt(ctx, program, list, ticks)
		}
	}
}

func run(ctx context.Context, program []string, files []File) error {
	argument, err := json.Marshal(files)
	if err != nil {
		return err
	}
	args := append(slices.Clone(program[1:]), string(argument))
	out, err := exec.CommandContext(ctx, program[0], args...).CombinedOutput() // #nosec G204 -- our own program
	if err != nil {
		return fmt.Errorf("%w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}
