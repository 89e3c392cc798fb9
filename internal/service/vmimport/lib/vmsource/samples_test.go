package vmsource_test

import (
	"bytes"
	"compress/zlib"
	"crypto/md5" //nolint:gosec // as in a VMA
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

const cluster = 64 << 10

var (
	le = binary.LittleEndian
	be = binary.BigEndian
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func isZero(p []byte) bool { return bytes.Count(p, []byte{0}) == len(p) }

func padded(p []byte, unit int) []byte { return append(p, make([]byte, (unit-len(p)%unit)%unit)...) }

// pattern is a disk with random, compressible and empty parts, which are not aligned.
func pattern(size int) []byte {
	out := make([]byte, size)
	random := rand.NewChaCha8([32]byte{})
	for at := 0; at < size; at += 700_000 {
		copy(out[at:], bytes.Repeat(fmt.Appendf(nil, "%10d", at), 50_000))
		_, _ = random.Read(out[at:min(at+size/64, size)])
	}
	out[size-1] = 1
	return out
}

// streamVMDK writes a stream-optimized disk as VMware does, with the tables after at most 32 MiB of data.
func streamVMDK(sizeBytes uint64, content []byte) []byte {
	out := make([]byte, 1024)
	copy(out, "KDMV\x03\x00\x00\x00\x01\x00\x03\x00")
	for at, value := range map[int]uint64{12: sizeBytes / 512, 20: cluster / 512, 28: 1, 36: 1, 44: 512, 56: math.MaxUint64, 64: 2} {
		le.PutUint64(out[at:], value)
	}
	copy(out[73:], "\n \r\n\x01")
	copy(out[512:], fmt.Sprintf("CID=1\nparentCID=ffffffff\ncreateType=\"streamOptimized\"\nRW %d SPARSE \"a.vmdk\"\n", sizeBytes/512))
	table := make([]byte, 2048)
	for i, grain := range slices.Collect(slices.Chunk(content, cluster)) {
		if isZero(grain) {
			continue
		}
		var packed bytes.Buffer
		w := zlib.NewWriter(&packed)
		_, _ = w.Write(grain)
		_ = w.Close()
		le.PutUint32(table[4*i:], uint32(len(out)/512))
		out = le.AppendUint32(le.AppendUint64(out, uint64(i*cluster/512)), uint32(packed.Len()))
		out = padded(append(out, packed.Bytes()...), 512)
	}
	metadata := func(kind uint64, p []byte) uint64 {
		out = padded(le.AppendUint64(le.AppendUint64(out, uint64(len(p)/512)), kind<<32), 512)
		out = append(out, p...)
		return uint64(len(out)-len(p)) / 512
	}
	directory := padded(le.AppendUint64(nil, metadata(1, table)), 512)
	footer := slices.Clone(out[:512])
	le.PutUint64(footer[56:], metadata(2, directory))
	metadata(3, footer)
	metadata(0, nil)
	return out
}

type device struct {
	name    string
	content []byte
}

func sealed(header []byte, at int) []byte {
	clear(header[at : at+16])
	sum := md5.Sum(header) //nolint:gosec // as in a VMA
	copy(header[at:], sum[:])
	return header
}

// vma returns the header and the extents of a backup. The clusters are shuffled, as in that of a running VM.
func vma(conf string, devices ...device) [][]byte {
	const uuid, fixed = "0123456789abcdef", 12288
	header := make([]byte, fixed+1)
	copy(header, "VMA\x00\x00\x00\x00\x01"+uuid)
	blob := func(pointerAt int, text string) {
		be.PutUint32(header[pointerAt:], uint32(len(header)-fixed))
		header = append(le.AppendUint16(header, uint16(len(text))), text...)
	}
	blob(2044, "qemu-server.conf\x00")
	blob(3068, conf)
	blob(2048, "qemu-server.fw\x00")
	blob(3072, "[RULES]\n")
	var clusters [][2]int
	for i, d := range devices {
		blob(4096+32*(i+1), d.name+"\x00")
		be.PutUint64(header[4096+32*(i+1)+8:], uint64(len(d.content)))
		for n := 0; n*cluster < len(d.content); n++ {
			clusters = append(clusters, [2]int{i, n})
		}
	}
	header = padded(header, 512)
	for at, value := range map[int]int{48: fixed, 52: len(header) - fixed, 56: len(header)} {
		be.PutUint32(header[at:], uint32(value))
	}
	parts := [][]byte{sealed(header, 32)}
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(clusters), func(i, j int) { clusters[i], clusters[j] = clusters[j], clusters[i] })
	for group := range slices.Chunk(clusters, 59) {
		extent := padded([]byte("VMAE\x00\x00\x00\x00"+uuid), 512)
		for i, c := range group {
			rest := devices[c[0]].content[c[1]*cluster:]
			entry := uint64(c[0]+1)<<32 | uint64(c[1])
			for bit, block := range slices.Collect(slices.Chunk(rest[:min(len(rest), cluster)], 4096)) {
				if !isZero(block) {
					entry |= 1 << (48 + bit)
					extent = append(extent, padded(block, 4096)...)
				}
			}
			be.PutUint64(extent[40+8*i:], entry)
		}
		be.PutUint16(extent[6:], uint16(len(extent)/4096))
		sealed(extent[:512], 24)
		parts = append(parts, extent)
	}
	return parts
}

// shell runs a script in a directory with the file "in", and returns the files there. It skips if a program is missing.
func shell(t testing.TB, in []byte, script string) map[string][]byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = t.TempDir()
	must(t, os.WriteFile(filepath.Join(cmd.Dir, "in"), in, 0o600))
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() == 127 {
		t.Skipf("requires a program: %s", out)
	} else if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	entries, err := os.ReadDir(cmd.Dir)
	must(t, err)
	files := map[string][]byte{}
	for _, e := range entries {
		files[e.Name()], err = os.ReadFile(filepath.Join(cmd.Dir, e.Name()))
		must(t, err)
	}
	return files
}

func mapFS(files map[string][]byte) vmsource.MapFS {
	fs := vmsource.MapFS{}
	for name, content := range files {
		fs[name] = bytes.NewReader(content)
	}
	return fs
}
