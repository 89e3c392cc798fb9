//go:build lab && !race

package rbd_test

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// qemuIO reads or writes a volume as QEMU does for a guest.
func qemuIO(t testing.TB, at plugins.Source, command string) (said string, err error) {
	out, err := exec.CommandContext(t.Context(), "qemu-io", "--image-opts", "-c", command, at.ImageOptions()).CombinedOutput()
	return string(out), err
}

func mustIO(t testing.TB, at plugins.Source, command string) {
	t.Helper()
	if said, err := qemuIO(t, at, command); err != nil || strings.Contains(said, "failed") {
		t.Fatalf("%s: %v: %s", command, err, said)
	}
}

// smallPool is a pool of a test alone, which can be full.
func (c cluster) smallPool(t testing.TB) plugins.PoolSpec {
	t.Helper()
	name, keyring := "small", filepath.Join(t.TempDir(), "keyring")
	c.must(t, "ceph", "osd", "pool", "create", name, "1", "1")
	c.must(t, "rbd", "pool", "init", name)
	rights := "profile rbd pool=" + name
	c.must(t, "ceph", "auth", "get-or-create", "client."+name, "mon", "profile rbd", "osd", rights, "mgr", rights, "-o", keyring)
	return plugins.PoolSpec{Name: name, Shared: true, RBD: &api.RBDPool{Monitors: []string{c.Monitor}, CephPool: name, User: name, Keyring: keyring}}
}

// full reports whether Ceph takes no more writes for the pool.
func (c cluster) full(t testing.TB, pool string) bool {
	t.Helper()
	var dump struct {
		Pools []struct {
			Name  string `json:"pool_name"`
			Flags string `json:"flags_names"`
		} `json:"pools"`
	}
	if err := json.Unmarshal(c.must(t, "ceph", "osd", "dump", "--format", "json"), &dump); err != nil {
		t.Fatal(err)
	}
	for _, p := range dump.Pools {
		if p.Name == pool {
			return slices.Contains(strings.Split(p.Flags, ","), "full_quota")
		}
	}
	return false
}

// fullPool writes for a guest to a pool that is full: the write stands still, and
// goes on when there is space, while what debvisor is asked to make is refused.
func fullPool(t *testing.T, c cluster) {
	s, pool := open(t), c.smallPool(t)
	spec := plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw, SizeBytes: 64 * api.MiB}
	v, err := s.CreateVolume(t.Context(), pool, spec)
	if err != nil {
		t.Fatal(err)
	}
	guest := v.Source
	guest.Ceph = plugins.CephAccess{Config: c.Config} // as for a guest: no operation has a limit of time
	mustIO(t, guest, "write -P 7 0 16M")
	c.must(t, "ceph", "osd", "pool", "set-quota", pool.Name, "max_bytes", "8388608")
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for !c.full(t, pool.Name) {
		select {
		case <-tick.C:
		case <-t.Context().Done():
			t.Fatal(t.Context().Err())
		}
	}
	type result struct {
		said string
		err  error
	}
	written := make(chan result, 1)
	go func() {
		said, err := qemuIO(t, guest, "write -P 8 16M 4M")
		written <- result{said, err}
	}()
	status, err := s.Status(t.Context(), pool)
	if err != nil || status.FreeBytes != 0 {
		t.Errorf("Status: %+v, %v", status, err)
	}
	spec.ID = uuid.NewString()
	if _, err := s.CreateVolume(t.Context(), pool, spec); api.CodeOf(err) != api.CodeLimit {
		t.Errorf("a volume in a pool that is full: %v", err)
	}
	select {
	case r := <-written:
		t.Fatalf("a write to a pool that is full ended: %v: %s", r.err, r.said)
	default:
	}
	c.must(t, "ceph", "osd", "pool", "set-quota", pool.Name, "max_bytes", "0")
	if r := <-written; r.err != nil || strings.Contains(r.said, "failed") {
		t.Errorf("with space the write ends: %v: %s", r.err, r.said)
	}
	mustIO(t, guest, "read -P 8 16M 4M")
	mustIO(t, guest, "read -P 7 0 16M")
}
