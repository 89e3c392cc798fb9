//go:build !race

package lvm_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/lvm"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

// machine is a faked volume group and a directory for images.
type machine = plugintest.BlockMachine[fake]

var crashes = plugintest.BlockCrashes[fake]{
	Programs: []string{"lvm", "qemu-img"},
	Pool:     plugins.PoolSpec{Name: "fast", LVM: &api.LVMPool{VolumeGroup: group, ThinPool: fakeThin}},
	Open: func(dir string) (plugintest.BlockStore, error) {
		return lvm.Open(lvm.Config{Dir: filepath.Join(dir, "images"), LVM: filepath.Join(dir, "lvm"), QemuImg: filepath.Join(dir, "qemu-img")})
	},
	Play:   playProgram,
	Status: func(error) int { return 5 }, // as lvm does, whatever is wrong
	Source: func(_, volume string) plugins.Source {
		return plugins.Source{Kind: plugins.SourceBlock, Path: "/dev/" + group + "/volume-" + volume, Format: api.FormatRaw}
	},
	Fuse:    (*fake).fuse,
	Write:   func(f *fake, volume, text string) { f.find("volume-" + volume).Text = text },
	Settled: state,
	Holds: func(m machine) string {
		return lines(m, func(_ *fake, v *fakeVolume) string {
			return fmt.Sprintf("%s, %d bytes, tags %v: %s", v.Name, v.Bytes, v.Tags, v.Text)
		})
	},
}

// state is all that the machine has, in lines, but for notes of what was being made, which
// go in time.
func state(m machine) string {
	m.T.Helper()
	files, err := filepath.Glob(filepath.Join(m.Dir, "images", plugins.ReceivedFiles))
	if err != nil {
		m.T.Fatal(err)
	}
	out := lines(m, func(f *fake, v *fakeVolume) string {
		return fmt.Sprintf("%s of %q, %d bytes, active %v, tags %v: %s", v.Name, f.origin(v), v.Bytes, v.Active, v.Tags, v.Text)
	})
	for _, file := range files {
		out += "\nfile " + file
	}
	return out
}

func lines(m machine, line func(f *fake, v *fakeVolume) string) string {
	m.T.Helper()
	var lines []string
	m.Change(func(f *fake) {
		for _, v := range f.Volumes {
			lines = append(lines, line(f, v))
		}
	})
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}
