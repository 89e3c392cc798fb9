package vmsource_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

var errInterrupted = errors.New("interrupted")

type opener func() (*vmsource.Source, error)

// copyInSteps copies the disks. It interrupts the copy at every new checkpoint, and opens the source again.
func copyInSteps(t *testing.T, open opener) (*vmsource.Source, map[string][]byte) {
	t.Helper()
	disks := map[string][]byte{}
	var last vmsource.Checkpoint
	for {
		s, err := open()
		must(t, err)
		err = s.Copy(t.Context(), vmsource.Transfer{Resume: last, Write: func(disk string, offset int64, p []byte) error {
			if disks[disk] == nil {
				disks[disk] = make([]byte, s.Files[disk].DiskBytes)
			}
			if copy(disks[disk][offset:], p) < len(p) || len(p) > vmsource.ExtentBytesMax || isZero(p) {
				t.Errorf("wrote %d bytes at %d", len(p), offset)
			}
			return nil
		}, Progress: func(at vmsource.Checkpoint) error {
			if at.DoneBytes < last.DoneBytes || at.DoneBytes > s.TransferBytes() {
				t.Errorf("progress %d of %d after %d", at.DoneBytes, s.TransferBytes(), last.DoneBytes)
			}
			if at.Disk == last.Disk && at.Within.Position == last.Within.Position {
				return nil
			}
			last = at
			return errInterrupted
		}})
		if !errors.Is(err, errInterrupted) {
			must(t, err)
			return s, disks
		}
	}
}

// discard copies up to 64 MiB to nowhere.
func discard(t *testing.T, open opener) error {
	s, err := open()
	if err != nil || s.TransferBytes() > 64<<20 {
		return err
	}
	return s.Copy(t.Context(), vmsource.Transfer{Write: func(disk string, offset int64, p []byte) error {
		if offset < 0 || offset+int64(len(p)) > s.Files[disk].DiskBytes {
			t.Errorf("wrote %d bytes at %d", len(p), offset)
		}
		return nil
	}})
}

func bare(t *testing.T, fs vmsource.FS, name, digest string) opener {
	return func() (*vmsource.Source, error) {
		return vmsource.OpenDisks(t.Context(), fs, vmsource.DiskFile{Disk: "d", File: name, SHA256: digest})
	}
}

func whole(t *testing.T, files map[string][]byte, name string) opener {
	return func() (*vmsource.Source, error) {
		return vmsource.Open(t.Context(), mapFS(files), name, vmsource.Options{})
	}
}

func digest(p []byte) string { return fmt.Sprintf("%x", sha256.Sum256(p)) }

func refused(t *testing.T, err error, want string) {
	t.Helper()
	if api.CodeOf(err) != api.CodeInvalid || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func convert(options string) string { return "qemu-img convert -f raw -O " + options + " in out" }

func TestDisksMatchQEMUAndAreRefusedWhenCut(t *testing.T) {
	const rewrite = "; qemu-io -t unsafe -c 'write -z 1M 132k' -c 'write -P 7 600k 2k' -c 'discard 2M 64k' out; qemu-img convert out in"
	const gzip = "; gzip -1 out; mv out.gz out"
	content := pattern(7<<20 + 1536)
	for name, script := range map[string]string{
		"raw gzip":           "cp in out" + gzip,
		"raw zstd":           "zstd <in >out",
		"raw xz":             "xz -0 <in >out",
		"raw bzip2":          "truncate -s 100k in; bzip2 <in >out",
		"raw lzo":            "lzop --crc32 -o out in",
		"qcow2 v2":           convert("qcow2 -o compat=0.10,cluster_size=512"),
		"qcow2 snapshot":     convert("qcow2") + "; qemu-img snapshot -c old out" + rewrite,
		"qcow2 subclusters":  convert("qcow2 -o extended_l2=on") + rewrite,
		"qcow2 zlib":         convert("qcow2 -c") + rewrite,
		"qcow2 zstd":         convert("qcow2 -c -o compression_type=zstd"),
		"qcow2 large zstd":   convert("qcow2 -c -o compression_type=zstd,cluster_size=2M"),
		"qcow2 gzip":         convert("qcow2 -c") + rewrite + gzip,
		"vmdk sparse":        convert("vmdk -o zeroed_grain=on") + rewrite,
		"vmdk stream":        convert("vmdk -o subformat=streamOptimized"),
		"vmdk stream gzip":   convert("vmdk -o subformat=streamOptimized") + gzip,
		"vmdk flat":          convert("vmdk -o subformat=monolithicFlat"),
		"vmdk split":         convert("vmdk -o subformat=twoGbMaxExtentSparse"),
		"vdi":                convert("vdi"),
		"vhd":                convert("vpc -o force_size=on"),
		"vhd fixed":          convert("vpc -o force_size=on,subformat=fixed") + ".vhd",
		"vhdx":               convert("vhdx -o block_size=1M"),
		"vmware stream":      "mv in out; qemu-img convert -f vmdk out in",
		"vmware stream gzip": "mv in out; qemu-img convert -f vmdk out in" + gzip,
	} {
		t.Run(name, func(t *testing.T) {
			in := content
			if strings.HasPrefix(name, "vmware") {
				in = streamVMDK(uint64(len(content)), content)
			}
			files := shell(t, in, script)
			names := slices.Sorted(maps.Keys(files))[1:]
			_, disks := copyInSteps(t, bare(t, mapFS(files), names[0], digest(files[names[0]])))
			if !bytes.Equal(disks["d"], files["in"]) {
				t.Errorf("the content differs: %d bytes, want %d", len(disks["d"]), len(files["in"]))
			}
			last := names[len(names)-1]
			files[last] = files[last][:len(files[last])/1024*512]
			refused(t, discard(t, bare(t, mapFS(files), names[0], "")), "damaged or incomplete")
		})
	}
}

func TestDataBeyondTheFirstTableAndExtentKeepsItsOffset(t *testing.T) {
	for _, format := range []string{"qcow2", "vmdk -o subformat=twoGbMaxExtentSparse", "vhdx -o block_size=1M", "vdi", "vpc"} {
		files := shell(t, nil, "qemu-img create -f "+format+" out 9G; qemu-io -t unsafe -c 'write 8200M 4k' -c 'write 4G 8k' out")
		s, err := bare(t, mapFS(files), "out", "")()
		must(t, err)
		got := map[int64]int{}
		must(t, s.Copy(t.Context(), vmsource.Transfer{Write: func(_ string, offset int64, p []byte) error {
			got[offset] = len(p)
			return nil
		}}))
		if !maps.Equal(got, map[int64]int{8200 << 20: 4096, 4 << 30: 8192}) || s.Files["d"].DataBytes > 4<<20 {
			t.Errorf("%s: %v, %d bytes of data", format, got, s.Files["d"].DataBytes)
		}
	}
}

func TestDisksThatNeedMoreThanTheSourceAreRefused(t *testing.T) {
	descriptor := func(line string) string { return `printf 'createType="vmfs"\n` + line + `\n' >out` }
	for script, want := range map[string]string{
		"qemu-img create -f qcow2 -b in -F raw out":                                "backing file",
		"qemu-img create -f qcow2 -o data_file=in out 1M":                          "data file",
		convert("qcow2") + "; printf '\\2' | dd of=out bs=1 seek=35 conv=notrunc":  "encrypted",
		convert("vmdk") + ".base; qemu-img create -f vmdk -b out.base -F vmdk out": "parent disk",
		convert("vmdk -o subformat=twoGbMaxExtentSparse") + "; mv out-s001 out":    "one extent",
		descriptor(`RW 8 VMFS "../in"`):                                            "outside",
		descriptor(`RW 8 VMFS "/in"`):                                              "outside",
		descriptor(`RW 8 VMFS "gone"`):                                             "gone is missing",
		descriptor(`RW 8 FLAT "in" 1`):                                             "incomplete",
		descriptor(`RW 8 VMFS "in"\nRW 8 VMFS "i`):                                 "invalid extent",
		descriptor(`parentCID=12345678\nRW 8 SESPARSE "in"`):                       "parent disk",
	} {
		_, err := bare(t, mapFS(shell(t, pattern(4096), script)), "out", "")()
		refused(t, err, want)
	}
}

func TestAGuestCannotNameOtherFilesInItsRawDisk(t *testing.T) {
	written := padded([]byte("createType=\"vmfs\"\nRW 8 VMFS \"other\"\n"), 4096)
	fs := mapFS(map[string][]byte{"a-flat.vmdk": written, "a.img": written, "other": pattern(4096)})
	if _, disks := copyInSteps(t, bare(t, fs, "a-flat.vmdk", "")); !bytes.Equal(disks["d"], written) {
		t.Error("the content differs")
	}
	refused(t, discard(t, bare(t, fs, "a.img", "")), "VMDK descriptor")
}

// watched counts the reads of a file, whose data begins after a hole.
type watched struct {
	*bytes.Reader
	hole, failAt int64
	reads, bytes int
}

func (w *watched) NextData(offset int64) (start, end int64, err error) {
	return max(offset, w.hole), w.Size(), nil
}

func (w *watched) ReadAt(p []byte, at int64) (int, error) {
	if w.failAt > 0 && at+int64(len(p)) > w.failAt {
		return 0, errors.Join(errInterrupted, io.EOF)
	}
	w.reads++
	w.bytes += len(p)
	return w.Reader.ReadAt(p, at)
}

func TestACopyVerifiesInOnePassOfLargeReads(t *testing.T) {
	content := pattern(12 << 20)
	for hole, file := range map[int][]byte{0: streamVMDK(12<<20, content), 8 << 20: slices.Concat(make([]byte, 8<<20), content)} {
		w := &watched{Reader: bytes.NewReader(file), hole: int64(hole)}
		must(t, discard(t, bare(t, vmsource.MapFS{"a": w}, "a", digest(file))))
		if w.reads > 10 || w.bytes > len(file)-hole+2*cluster {
			t.Errorf("%d reads of %d bytes for %d", w.reads, w.bytes, len(file)-hole)
		}
		refused(t, discard(t, bare(t, vmsource.MapFS{"a": w}, "a", digest(nil))), "does not match")
	}
}

func TestAnAlteredGrainIsRefused(t *testing.T) {
	file := streamVMDK(8<<20, pattern(8<<20))
	file[5000]++
	refused(t, discard(t, bare(t, vmsource.MapFS{"a": bytes.NewReader(file)}, "a", "")), "damaged")
}

func TestALostConnectionIsNotTakenForDamage(t *testing.T) {
	for name, file := range shell(t, pattern(4<<20), "gzip -1k in") {
		w := &watched{Reader: bytes.NewReader(file), failAt: int64(len(file) - 1)}
		if err := discard(t, bare(t, vmsource.MapFS{name: w}, name, "")); !errors.Is(err, errInterrupted) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

const backupConf = "name: shop\nvirtio0: a:vm-1-disk-0\nvirtio1: a:vm-1-disk-1\n"

func TestABackupGivesAllItsDisks(t *testing.T) {
	devices := []device{{"drive-virtio0", pattern(9 << 20)}, {"drive-virtio1", pattern(1<<20 + 512)}, {"drive-sata5", pattern(4096)},
		{"drive-efidisk0", pattern(528 << 10)}, {"drive-tpmstate0-backup", pattern(4 << 20)}}
	conf := backupConf + "bios: ovmf\nmachine: q35\nefidisk0: a:vm-1-disk-2,efitype=4m\ntpmstate0: a:vm-1-disk-3,version=v2.0\n"
	for _, program := range []string{"cat", "gzip -1", "zstd", "lzop"} {
		t.Run(program, func(t *testing.T) {
			open := whole(t, shell(t, slices.Concat(vma(conf, devices...)...), program+" <in >out"), "out")
			s, disks := copyInSteps(t, open)
			if !maps.EqualFunc(disks, map[string][]byte{"virtio0": devices[0].content, "virtio1": devices[1].content}, bytes.Equal) {
				t.Error("the disks differ")
			}
			found(t, s, "dropped qemu-server.fw", "dropped drive-sata5")
			uncopied, err := open()
			must(t, err)
			for i, f := range []*vmsource.File{s.UEFIVariables, uncopied.TPMState} {
				if state, err := f.Bytes(t.Context()); err != nil || !bytes.Equal(state, devices[3+i].content) {
					t.Errorf("%s differs: %v", f.Name, err)
				}
			}
		})
	}
}

func TestADamagedBackupIsRefused(t *testing.T) {
	parts := vma(backupConf, device{"drive-virtio0", pattern(118 * cluster)})
	parts[0] = vma("virtio0: a:vm-1-disk-0\n", device{"drive-virtio0", make([]byte, 118*cluster)})[0]
	intact := slices.Concat(parts...)
	altered := func(p []byte, at int) []byte { return slices.Concat(p[:at], []byte{^p[at]}, p[at+1:]) }
	files := shell(t, intact, "gzip -1k in; zstd in; lzop in; rm in")
	for name, p := range maps.Clone(files) {
		files[name] = p[:len(p)-2]
		files["altered "+name] = altered(p, len(p)/2)
	}
	maps.Copy(files, map[string][]byte{
		"header only": parts[0], "cut between extents": slices.Concat(parts[:2]...), "cut in an extent": intact[:len(intact)-4096],
		"repeated extent": slices.Concat(parts[0], parts[1], parts[1]),
		"altered header":  altered(intact, 12320), "altered extent": altered(intact, len(parts[0])+47),
	})
	for name := range files {
		refused(t, discard(t, whole(t, files, name)), name+" is damaged or incomplete")
	}
}

func found(t *testing.T, s *vmsource.Source, findings ...string) {
	t.Helper()
	for _, finding := range findings {
		if !strings.Contains(fmt.Sprint(s.Findings), finding) {
			t.Errorf("no %q in %v", finding, s.Findings)
		}
	}
}

// FuzzDisk patches samples, because most are too large to be mutated whole.
func FuzzDisk(f *testing.F) {
	content := pattern(8192)
	samples := [][]byte{streamVMDK(8192, content), []byte("createType=\"x\"\nRW 1 FLAT \"a\" 1\nRW 9 ZERO\nRW 16 SPARSE \"a\"\n")}
	for _, script := range []string{convert("qcow2 -c -o cluster_size=512"), convert("qcow2 -c -o cluster_size=512,compression_type=zstd"),
		convert("qcow2 -o extended_l2=on,cluster_size=16k"), convert("vmdk"), convert("vdi"), convert("vpc"), convert("vhdx -o block_size=1M"),
		"lzop <in >out || cp in out"} {
		samples = append(samples, shell(f, content, script)["out"])
	}
	for i := range samples {
		f.Add(uint8(i), uint16(0), uint16(24), []byte{1})
	}
	sectors := make([][]int, len(samples)) // the offsets of those that are not empty
	for i, p := range samples {
		for at := 0; at < len(p); at += 512 {
			if !isZero(p[at:min(at+512, len(p))]) {
				sectors[i] = append(sectors[i], at)
			}
		}
	}
	f.Fuzz(func(t *testing.T, sample uint8, sector, at uint16, patch []byte) {
		i := int(sample) % len(samples)
		file := slices.Clone(samples[i])
		copy(file[(sectors[i][int(sector)%len(sectors[i])]+int(at%512))%len(file):], patch)
		if err := discard(t, bare(t, mapFS(map[string][]byte{"out": file, "a": samples[0]}), "out", "")); err != nil {
			refused(t, err, "")
		}
	})
}

func FuzzBackup(f *testing.F) {
	parts := vma(backupConf, device{"drive-virtio0", pattern(4096)}, device{"drive-virtio1", pattern(512)})
	for _, at := range []uint16{48, 2044, 3068, 4128, 12289} {
		f.Add(at, parts[0][at:at+16], parts[1][:64])
	}
	f.Fuzz(func(t *testing.T, at uint16, header, extent []byte) {
		file := slices.Concat(parts...)
		copy(file[int(at)%len(parts[0]):], header)
		copy(file[len(parts[0]):], extent)
		sealed(file[:len(parts[0])], 32)
		sealed(file[len(parts[0]):][:512], 24)
		if err := discard(t, whole(t, map[string][]byte{"a": file}, "a")); err != nil {
			refused(t, err, "")
		}
	})
}

func TestADiskWithADamagedHeaderIsNotTakenForRaw(t *testing.T) {
	t.Parallel()
	for name, refused := range map[string]bool{"a.qcow2": true, "a.VMDK": true, "a.vdi": true, "a.vhdx": true, "a.img": false,
		"a-flat.vmdk": false} {
		_, err := bare(t, mapFS(map[string][]byte{name: make([]byte, api.MiB)}), name, "")()
		if (api.CodeOf(err) == api.CodeInvalid) != refused {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
