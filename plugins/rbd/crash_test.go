//go:build !race

package rbd_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/plugintest"
	"github.com/debvisor/debvisor/plugins/rbd"
)

// machine has a faked pool of Ceph and a directory of its own.
type machine = plugintest.BlockMachine[fake]

var crashes = plugintest.BlockCrashes[fake]{
	Programs: []string{"rbd", "ceph", "qemu-img"},
	Pool:     plugins.PoolSpec{Name: "ceph", RBD: &api.RBDPool{Monitors: []string{"127.0.0.1:1"}, CephPool: fakePool}},
	Open: func(dir string) (plugintest.BlockStore, error) {
		return rbd.Open(rbd.Config{Dir: filepath.Join(dir, "own"), RBD: filepath.Join(dir, "rbd"), Ceph: filepath.Join(dir, "ceph"), QemuImg: filepath.Join(dir, "qemu-img")})
	},
	Play: playProgram,
	Status: func(err error) int {
		if number, ok := errors.AsType[syscall.Errno](err); ok {
			return int(number) // as those of Ceph do
		}
		return 1
	},
	Source: func(dir, volume string) plugins.Source {
		return plugins.Source{Kind: plugins.SourceRBD, Path: plugins.RBDPath(fakePool, "", "volume-"+volume), Format: api.FormatRaw,
			Ceph: plugins.CephAccess{Monitors: "127.0.0.1:1", Config: filepath.Join(dir, "own", "pool-ceph.conf")}}
	},
	Fuse:    (*fake).fuse,
	Write:   func(f *fake, volume, text string) { f.find("volume-" + volume).Text = text },
	Settled: grownOld,
	Holds:   state,
}

var drawnName = regexp.MustCompile(`\b(base|gone|new)-[0-9a-f-]{36}`)

// state is all that the pool holds, and the files of an import, in lines. Names
// that were drawn are left out.
func state(m machine) string {
	m.T.Helper()
	var lines []string
	m.Change(func(f *fake) {
		for _, i := range f.Images {
			image, on := f.parent(i)
			line := fmt.Sprintf("%s on %s@%s, %d bytes: %s", i.Name, image, on, i.Bytes, i.Text)
			for _, s := range i.Snapshots {
				line += fmt.Sprintf("; %s, protected %v: %s", s.Name, s.Protected, s.Text)
			}
			lines = append(lines, drawnName.ReplaceAllString(line, "$1"))
		}
	})
	files, err := filepath.Glob(filepath.Join(m.Dir, "own", plugins.ReceivedFiles))
	if err != nil {
		m.T.Fatal(err)
	}
	slices.Sort(lines)
	return strings.Join(append(lines, files...), "\n")
}

// grownOld is the state after what was left is a day old and was swept up: several
// machines share the pool, and what has a name that was drawn goes in time.
func grownOld(m machine) string {
	m.T.Helper()
	m.Change(func(f *fake) {
		for _, i := range f.Images {
			i.Made = i.Made.Add(-48 * time.Hour)
			for _, s := range i.Snapshots {
				s.Made = s.Made.Add(-48 * time.Hour)
			}
		}
	})
	if _, err := m.Reboot().Status(m.T.Context(), m.Pool); err != nil { // which sweeps at once
		m.T.Fatal(err)
	}
	return state(m)
}
