//go:build lab && !race

package rbd_test

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
	"github.com/debvisor/debvisor/plugins/plugintest"
	"github.com/debvisor/debvisor/plugins/rbd"
)

// cluster is a Ceph cluster whose pool the tests share: each has a namespace of
// its own in it.
type cluster struct{ *lab.Ceph }

// must runs a program that may do everything.
func (c cluster) must(t testing.TB, program string, args ...string) []byte {
	t.Helper()
	out, err := exec.Command(program, append([]string{"--conf", c.Config}, args...)...).Output()
	if err != nil {
		t.Fatalf("%s %s: %v", program, strings.Join(args, " "), err)
	}
	return out
}

func (c cluster) pool(t testing.TB) plugins.PoolSpec {
	t.Helper()
	namespace := "t" + strings.ReplaceAll(uuid.NewString(), "-", "")
	c.must(t, "rbd", "namespace", "create", c.Pool+"/"+namespace)
	return plugins.PoolSpec{Name: "ceph", Shared: true, RBD: &api.RBDPool{Monitors: []string{c.Monitor}, CephPool: c.Pool, Namespace: namespace,
		User: c.User, Keyring: c.Keyring}}
}

// list is every image and every snapshot of the pool.
func (c cluster) list(t testing.TB, pool plugins.PoolSpec) []string {
	t.Helper()
	in := pool.RBD.CephPool + "/" + pool.RBD.Namespace
	var names, out []string
	if err := json.Unmarshal(c.must(t, "rbd", "ls", "--format", "json", in), &names); err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		out = append(out, name)
		var snapshots []struct {
			Name string `json:"name"`
		}
		raw, err := exec.Command("rbd", "--conf", c.Config, "snap", "ls", "--format", "json", in+"/"+name).Output()
		if err == nil && json.Unmarshal(raw, &snapshots) == nil {
			for _, s := range snapshots {
				out = append(out, name+"@"+s.Name)
			}
		}
	}
	return out
}

func (c cluster) kind() plugintest.PoolKind {
	return plugintest.PoolKind{
		Devices: true, New: c.pool, Left: c.list, Images: 2, Clones: 8,
		Cloned: func(clones int) int { return 1 + 2*clones }, // the source, and a snapshot for each
		Lose: func(t testing.TB, pool plugins.PoolSpec) {
			store := open(t)
			listed, err := store.List(t.Context(), pool)
			for _, v := range listed {
				if err == nil {
					err = store.DeleteVolume(t.Context(), pool, v.ID)
				}
			}
			if left := c.list(t, pool); err != nil || len(left) > 0 {
				t.Fatalf("left: %v, %v", left, err)
			}
		},
		Spoil: func(t testing.TB, pool plugins.PoolSpec, had plugins.Stored) {
			var info struct {
				ID string `json:"id"`
			}
			in := pool.RBD.CephPool + "/" + pool.RBD.Namespace
			if err := json.Unmarshal(c.must(t, "rbd", "info", "--format", "json", in+"/volume-"+had.ID), &info); err != nil {
				t.Fatal(err)
			}
			c.must(t, "rados", "-p", pool.RBD.CephPool, "-N", pool.RBD.Namespace, "rm", "rbd_header."+info.ID)
		},
	}
}

func open(t testing.TB) *rbd.Storage {
	t.Helper()
	s, err := rbd.Open(rbd.Config{Dir: filepath.Join(t.TempDir(), "rbd")})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func write(t testing.TB, at plugins.Source, text string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "text")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("qemu-io", "--image-opts", "-c", "write -s "+file+" 0 512", at.ImageOptions()).CombinedOutput()
	if err != nil {
		t.Fatalf("write to %s: %v: %s", at.Path, err, out)
	}
}

func read(t testing.TB, at plugins.Source) string {
	t.Helper()
	raw := filepath.Join(t.TempDir(), "disk.raw")
	if out, err := exec.Command("qemu-img", "convert", "--image-opts", "-O", "raw", at.ImageOptions(), raw).CombinedOutput(); err != nil {
		t.Fatalf("read %s: %v: %s", at.Path, err, out)
	}
	content, err := os.ReadFile(raw)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func (c cluster) keepsRecords(t *testing.T) {
	store, pool, id := open(t), c.pool(t), uuid.NewString()
	if err := store.WriteRecord(t.Context(), pool, id, []byte("early")); api.CodeOf(err) != api.CodeNotFound {
		t.Errorf("a record without its volume: %v", err)
	}
	if _, err := store.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: id, Format: api.FormatRaw, SizeBytes: api.MiB}); err != nil {
		t.Fatal(err)
	}
	for _, want := range [][]byte{nil, []byte("a long\x00\xff record\n"), []byte("short"), nil} {
		if err := store.WriteRecord(t.Context(), pool, id, want); err != nil {
			t.Fatal(err)
		}
		if got, err := store.ReadRecords(t.Context(), pool, []string{id}); err != nil || string(got[id]) != string(want) {
			t.Fatalf("got %q (%v), want %q", got[id], err, want)
		}
	}
	pool.RBD.CephPool = "missing"
	if _, err := store.ReadRecords(t.Context(), pool, []string{id}); err == nil {
		t.Error("a missing pool counts as one without records")
	}
}

func TestPoolsOfCephKeepTheContracts(t *testing.T) {
	t.Parallel()
	c := cluster{lab.StartCeph(t)}
	for name, run := range map[string]func(*testing.T){
		"Storage": func(t *testing.T) {
			plugintest.Storage(t, c.kind(), func(t testing.TB) plugins.Storage { return open(t) })
		},
		"Volumes": func(t *testing.T) {
			plugintest.Volumes(t, c.kind(), func(t testing.TB) plugintest.VolumeStore { return open(t) }, write, read)
		},
		"Moments": func(t *testing.T) {
			plugintest.Moments(t, c.kind(), func(t testing.TB) plugintest.MomentStore { return open(t) }, write, read)
		},
		"Records": c.keepsRecords,
		"Diffs":   func(t *testing.T) { plugintest.Diffs(t, c.kind(), open(t)) },
		"ImagesAreMadeOfVolumes": func(t *testing.T) {
			files, err := dir.Open(dir.Config{})
			if err != nil {
				t.Fatal(err)
			}
			plugintest.TemplateOf(t, c.kind(), files, open(t), write, read)
		},
		"Fencing": func(t *testing.T) {
			plugintest.Fencing(t, c.kind(), func(t testing.TB) plugintest.FencingStore { return open(t) }, func(t testing.TB, at plugins.Source) plugintest.Holder { return c.hold(t, at) })
		},
		"WhoMayNotFenceIsTold":        func(t *testing.T) { weak(t, c) },
		"AnotherEndIsNotBelieved":     func(t *testing.T) { shortened(t, c) },
		"InterruptedWorkIsTakenUp":    func(t *testing.T) { interrupted(t, c) },
		"AnImageGoesDespiteIt":        func(t *testing.T) { halfMade(t, c) },
		"TheKeyIsReadFromItsFileOnly": func(t *testing.T) { keys(t, c) },
		"FilesAndImagesAreCopied":     func(t *testing.T) { between(t, c) },
		"AFullPoolLetsWritesWait":     func(t *testing.T) { fullPool(t, c) },
		"WhatOthersMadeStays":         func(t *testing.T) { foreign(t, c) },
	} {
		t.Run(name, func(t *testing.T) { t.Parallel(); run(t) })
	}
}

func TestALargeVolumeCostsOnlyItsData(t *testing.T) {
	c := cluster{lab.StartCeph(t)}
	files, err := dir.Open(dir.Config{})
	if err != nil {
		t.Fatal(err)
	}
	plugintest.LargeVolume(t, plugintest.LargeVolumeRig{Kind: c.kind(), Store: open(t), Files: files})
}

// interrupted puts a pool into the states that a process leaves which is killed
// between two steps.
func interrupted(t *testing.T, c cluster) {
	s, pool := open(t), c.pool(t)
	in := pool.RBD.CephPool + "/" + pool.RBD.Namespace + "/"
	source, err := s.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw, SizeBytes: 16 * api.MiB})
	if err != nil {
		t.Fatal(err)
	}
	write(t, source.Source, "before")
	// A clone that was not finished: its snapshot is older than the source, and
	// what was made lies on it.
	clone := plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw}
	c.must(t, "rbd", "snap", "create", "--no-progress", in+"volume-"+source.ID+"@clone-"+clone.ID)
	c.must(t, "rbd", "snap", "protect", in+"volume-"+source.ID+"@clone-"+clone.ID)
	c.must(t, "rbd", "clone", in+"volume-"+source.ID+"@clone-"+clone.ID, in+"new-"+uuid.NewString())
	write(t, source.Source, "after")
	made, err := s.CloneVolume(t.Context(), pool, source.ID, clone)
	if err != nil {
		t.Fatal(err)
	}
	if got := read(t, made.Source); got[:5] != "after" {
		t.Errorf("the clone begins with %.10q", got)
	}
	// Removals that were not finished, and a base that nobody needs.
	c.must(t, "rbd", "create", "--size", "4M", in+"gone-"+uuid.NewString())
	c.must(t, "rbd", "create", "--size", "4M", in+"base-"+uuid.NewString())
	young := "new-" + uuid.NewString()
	c.must(t, "rbd", "create", "--size", "4M", in+young)
	if _, err := s.Status(t.Context(), pool); err != nil {
		t.Fatal(err)
	}
	left := strings.Join(c.list(t, pool), " ")
	if strings.Contains(left, "gone-") || strings.Contains(left, "base-") || !strings.Contains(left, young) {
		t.Errorf("after a look at the pool it has %s", left)
	}
	for _, v := range []plugins.Stored{source, made} {
		if err := s.DeleteVolume(t.Context(), pool, v.ID); err != nil {
			t.Fatal(err)
		}
	}
	if left := c.list(t, pool); len(left) != 1 {
		t.Errorf("left behind: %v", left)
	}
}

// halfMade leaves on an image what was being made of it, and what was being
// removed: it goes all the same, unless a volume lies on it.
func halfMade(t *testing.T, c cluster) {
	s, pool := open(t), c.pool(t)
	in, text := pool.RBD.CephPool+"/"+pool.RBD.Namespace+"/", "an image"+strings.Repeat("\x00", 504)
	sum := sha256.Sum256([]byte(text))
	image := plugins.ImageSpec{ID: uuid.NewString(), Format: api.FormatRaw, SizeBytes: int64(len(text)), SHA256: hex.EncodeToString(sum[:])}
	if _, err := s.ImportImage(t.Context(), pool, image, strings.NewReader(text)); err != nil {
		t.Fatal(err)
	}
	v, err := s.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: uuid.NewString(), Image: image.ID, Format: api.FormatRaw})
	if err != nil {
		t.Fatal(err)
	}
	for _, prefix := range []string{"new-", "gone-"} {
		c.must(t, "rbd", "clone", in+"image-"+image.ID+"@base", in+prefix+uuid.NewString())
	}
	// By such times leftovers are judged.
	var snapshots []struct{ Timestamp string }
	if err := json.Unmarshal(c.must(t, "rbd", "snap", "ls", "--format", "json", in+"image-"+image.ID), &snapshots); err != nil || len(snapshots) != 1 {
		t.Fatalf("%+v, %v", snapshots, err)
	}
	if made, err := time.ParseInLocation(time.ANSIC, snapshots[0].Timestamp, time.Local); err != nil || time.Since(made).Abs() > time.Hour {
		t.Errorf("a snapshot of now was made at %q, %v", snapshots[0].Timestamp, err)
	}
	err = s.DeleteImage(t.Context(), pool, image.ID)
	if e := api.AsError(err); api.CodeOf(err) != api.CodeConflict || !strings.Contains(e.Error(), v.ID) {
		t.Errorf("the image of a volume goes: %v", err)
	}
	if err := errors.Join(s.DeleteVolume(t.Context(), pool, v.ID), s.DeleteImage(t.Context(), pool, image.ID)); err != nil {
		t.Error(err)
	}
	if left := c.list(t, pool); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
}

// keys looks for the user's key everywhere but in its file.
func keys(t *testing.T, c cluster) {
	dir := t.TempDir()
	s, err := rbd.Open(rbd.Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	pool := c.pool(t)
	made, err := s.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2, SizeBytes: api.MiB})
	if err != nil {
		t.Fatal(err)
	}
	raw, err := os.ReadFile(c.Keyring)
	if err != nil {
		t.Fatal(err)
	}
	_, key, found := strings.Cut(string(raw), "key = ")
	if key = strings.TrimSpace(key); !found || key == "" {
		t.Fatalf("the keyring has no key: %q", raw)
	}
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%v, %v", files, err)
	}
	for _, f := range files {
		if text, err := os.ReadFile(f); err != nil || strings.Contains(string(text), key) {
			t.Errorf("%s holds the key: %v", f, err)
		}
	}
	if strings.Contains(fmt.Sprintf("%+v %s", made, made.Source.ImageOptions()), key) {
		t.Error("the source holds the key")
	}
	for name, edit := range map[string]func(*api.RBDPool){
		"no such keyring": func(r *api.RBDPool) { r.Keyring = filepath.Join(dir, "absent") },
		"no such user":    func(r *api.RBDPool) { r.User = "nobody" },
		"no such pool":    func(r *api.RBDPool) { r.CephPool, r.Namespace = "absent", "" },
	} {
		other := *pool.RBD
		edit(&other)
		spec := pool
		spec.Name, spec.RBD = "other", &other
		_, err := s.Status(t.Context(), spec)
		e := api.AsError(err)
		if api.CodeOf(err) != api.CodeUnavailable || e.Next == "" || strings.Contains(e.Error(), key) {
			t.Errorf("%s: %v; want CodeUnavailable with the next step", name, err)
		}
		if _, err := s.CreateVolume(t.Context(), spec, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw, SizeBytes: api.MiB}); api.CodeOf(err) != api.CodeUnavailable {
			t.Errorf("%s: CreateVolume: %v", name, err)
		}
	}
}

// between copies volumes from files to Ceph and back.
func between(t *testing.T, c cluster) {
	s, pool := open(t), c.pool(t)
	file := plugins.Source{Path: filepath.Join(t.TempDir(), "disk.qcow2"), Format: api.FormatQCOW2}
	if out, err := exec.Command("qemu-img", "create", "-q", "-f", file.Format, file.Path, "16M").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	write(t, file, "from a file")
	here := plugins.Stored{Kind: api.KindVolume, ID: uuid.NewString(), SizeBytes: 16 * api.MiB, Source: file}
	made, err := s.CopyVolume(t.Context(), pool, plugins.VolumeSpec{ID: here.ID, Format: api.FormatQCOW2}, here, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := read(t, made.Source); made.SizeBytes != here.SizeBytes || !strings.HasPrefix(got, "from a file") {
		t.Errorf("%+v begins with %.20q", made, got)
	}
}

// foreign has images and snapshots in the pool that debvisor did not make.
func foreign(t *testing.T, c cluster) {
	s, pool := open(t), c.pool(t)
	in := pool.RBD.CephPool + "/" + pool.RBD.Namespace + "/"
	c.must(t, "rbd", "create", "--size", "4M", in+"volume-mine")
	volume, err := s.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw, SizeBytes: api.MiB})
	if err != nil {
		t.Fatal(err)
	}
	if listed, err := s.List(t.Context(), pool); err != nil || len(listed) != 1 {
		t.Errorf("List: %+v, %v", listed, err)
	}
	c.must(t, "rbd", "snap", "create", "--no-progress", in+"volume-"+volume.ID+"@nightly")
	err = s.DeleteVolume(t.Context(), pool, volume.ID)
	if api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), "nightly") {
		t.Errorf("a volume with a snapshot of others: %v", err)
	}
	if left := c.list(t, pool); len(left) != 3 {
		t.Errorf("the pool has %v", left)
	}
}
