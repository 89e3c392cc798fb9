package diskio_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/diskio"
	"github.com/debvisor/debvisor/plugins"
)

func TestEachDiskGetsASafeMode(t *testing.T) {
	const fuse = 0x65735546
	shared := plugins.Source{SharedDir: "/pool"}
	block := plugins.Source{Kind: plugins.SourceBlock}
	direct := func(s plugins.Source, fileSystem uint32) diskio.Disk {
		return diskio.Disk{Source: s, FileSystem: fileSystem, Direct: true, IOThread: true}
	}
	for name, c := range map[string]struct {
		disk           diskio.Disk
		best, fallback string
	}{
		"local file":    {direct(plugins.Source{}, diskio.Ext4), diskio.Native, diskio.IOUring},
		"SMB":           {direct(plugins.Source{}, diskio.SMB2), diskio.Native, diskio.Threads},
		"NFS":           {direct(shared, diskio.NFS), diskio.Native, diskio.Threads},
		"FUSE":          {direct(shared, fuse), diskio.Threads, diskio.Threads},
		"device":        {direct(block, 0), diskio.Native, diskio.IOUring},
		"Ceph":          {direct(plugins.Source{Kind: plugins.SourceRBD}, 0), diskio.Threads, diskio.Threads},
		"page cache":    {diskio.Disk{FileSystem: diskio.Ext4, IOThread: true}, diskio.Threads, diskio.Threads},
		"no I/O thread": {diskio.Disk{Source: block, Direct: true}, diskio.IOUring, diskio.IOUring},
	} {
		for host, want := range map[diskio.Host]string{{Native: true, IOUring: true}: c.best, {IOUring: true}: c.fallback, {}: diskio.Threads} {
			if got := host.Mode(c.disk); got != want {
				t.Errorf("%s on %+v: got %s, want %s", name, host, got, want)
			}
		}
	}
}

func TestModesThatTheHostLacksAreExcluded(t *testing.T) {
	root := fstest.MapFS{"proc/sys/fs/aio-max-nr": {Data: []byte("65536\n")}}
	for text, want := range map[string]diskio.Host{
		"Unable to use io_uring: failed to init linux io_uring ring":   {Native: true},
		"io uring is not supported by this QEMU binary":                {Native: true},
		"Unable to use native AIO: failed to create linux AIO context": {IOUring: true},
		"Permission denied": {Native: true, IOUring: true},
	} {
		host := diskio.ReadHost(root)
		host.Exclude(errors.New(text))
		if host != want || host.Exclude(errors.New(text)) {
			t.Errorf("%s: got %+v, want %+v and no second retry", text, host, want)
		}
	}
	root["proc/sys/fs/aio-nr"] = &fstest.MapFile{Data: []byte("64512\n")}
	root["proc/sys/kernel/io_uring_disabled"] = &fstest.MapFile{Data: []byte("2\n")}
	if got := diskio.ReadHost(root); got != (diskio.Host{}) {
		t.Errorf("got %+v, want no modes", got)
	}
}

func TestTheMetadataCacheCoversTheDiskWithinABound(t *testing.T) {
	source := plugins.Source{Path: filepath.Join(t.TempDir(), "disk"), Format: api.FormatQCOW2}
	const refcounts = 256 * api.KiB
	sizes := map[uint32]int64{512: 0, 1024: 64*api.MiB + refcounts, 4096: 256*api.MiB + refcounts, 1<<32 - 1: 128*api.MiB + refcounts}
	for tables, want := range sizes {
		header := make([]byte, 72)
		binary.BigEndian.PutUint32(header[20:], 16)
		binary.BigEndian.PutUint32(header[36:], tables)
		if err := os.WriteFile(source.Path, header, 0o600); err != nil {
			t.Fatal(err)
		}
		if got := diskio.MetadataCacheBytes(source); got != want {
			t.Errorf("%d tables: got %d bytes, want %d", tables, got, want)
		}
	}
}

func TestOnlyBtrfsOnOlderKernelsBreaksDirectWrites(t *testing.T) {
	for release, want := range map[string]bool{"6.1.0-37-amd64": true, "6.12.48+deb13-amd64": true, "": true, "6.15.0": false, "7.0": false} {
		root := fstest.MapFS{"proc/sys/kernel/osrelease": {Data: []byte(release)}}
		if diskio.BreaksDirectWrites(root, diskio.Btrfs) != want || diskio.BreaksDirectWrites(root, diskio.Ext4) {
			t.Errorf("Linux %q: want %t for Btrfs, and false for ext4", release, want)
		}
	}
}

func TestOnlyQCOW2FilesArePaddedToWholeBlocks(t *testing.T) {
	for _, c := range []struct {
		format      string
		size, added int
	}{{api.FormatQCOW2, 65636, 3996}, {api.FormatQCOW2, 65536, 0}, {api.FormatRaw, 512, 0}} {
		source := plugins.Source{Path: filepath.Join(t.TempDir(), "disk"), Format: c.format}
		content := bytes.Repeat([]byte{7}, c.size)
		if err := os.WriteFile(source.Path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := diskio.PadForIOUring(source); err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(source.Path)
		if err != nil || !bytes.Equal(got, append(content, make([]byte, c.added)...)) {
			t.Errorf("%+v: got %d bytes (%v)", c, len(got), err)
		}
	}
}
