//go:build lab

package libvirt_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// still is a guest with disks that boots nothing: its firmware waits for a disk
// that it could boot from.
func (m *machine) still(t testing.TB, name string, disks ...string) plugins.DomainSpec {
	t.Helper()
	spec := m.spec(t)
	spec.Name, spec.Boot, spec.MemoryBytes = "default."+name, nil, 32*api.MiB
	m.blankDisks(t, &spec, disks...)
	return spec
}

// TestTwentySnapshotsAtOnce: of as many running guests, and some of one guest;
// nobody meets a lock, and each can be taken away again.
func TestTwentySnapshotsAtOnce(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	const many = 20
	var specs [many]plugins.DomainSpec
	for n := range specs {
		specs[n] = m.still(t, fmt.Sprintf("vm%d", n), "root", "data")
		if err := h.Start(t.Context(), specs[n]); err != nil {
			t.Fatal(err)
		}
	}
	defer func() {
		for _, spec := range specs {
			if _, err := h.Stop(t.Context(), spec.ID, 0); err != nil {
				t.Error(err)
			}
		}
	}()
	each := func(what string, do func(spec plugins.DomainSpec, id string) error) {
		var wg sync.WaitGroup
		began := time.Now()
		for n := range 2 * many {
			spec := specs[n%many]
			if n >= many {
				spec = specs[0] // and as many of one guest
			}
			id := uuid.NewSHA1(uuid.NameSpaceURL, fmt.Append(nil, n)).String()
			wg.Go(func() {
				if err := do(spec, id); err != nil {
					t.Errorf("%s %d of %s: %v", what, n, spec.Name, err)
				}
			})
		}
		wg.Wait()
		t.Logf("%d times %s in %v", 2*many, what, time.Since(began).Round(time.Millisecond))
	}
	each("taken", func(spec plugins.DomainSpec, id string) error {
		_, err := h.Snapshot(t.Context(), plugins.SnapshotSpec{ID: id, DomainID: spec.ID, Disks: spec.Disks})
		return err
	})
	each("deleted", func(spec plugins.DomainSpec, id string) error {
		return h.DeleteSnapshot(t.Context(), plugins.SnapshotSpec{ID: id, DomainID: spec.ID, Disks: spec.Disks})
	})
}

// TestAnEditThatWaitsSurvivesTheMoveOfADisk: what waits for the next start goes
// on waiting when a disk of the guest was moved, and is there after that start.
func TestAnEditThatWaitsSurvivesTheMoveOfADisk(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	store, _ := m.storage(t)
	there := plugins.PoolSpec{Name: "there", Path: filepath.Join(filepath.Dir(m.config.StateDir), "there")}
	spec := m.still(t, "web", "root")
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = h.Stop(t.Context(), spec.ID, 0) }()
	spec.SpecRevision, spec.NoRNG, spec.Machine = 2, true, api.MachineI440FX
	if err := h.Update(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	waits := func(when string) {
		t.Helper()
		if d := oneDomain(t, h); len(d.Pending) != 2 || !strings.Contains(strings.Join(d.Pending, "; "), "rng") || d.SpecRevision != 2 || len(d.Drift) > 0 {
			t.Fatalf("%s the guest is %+v", when, d)
		}
	}
	waits("after the edit")
	from := spec.Disks[0].Source
	to, err := store.CreateVolume(t.Context(), there, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2, SizeBytes: 8 * api.MiB})
	if err != nil {
		t.Fatal(err)
	}
	if err := h.CopyDisk(t.Context(), spec.ID, from, to.Source); err != nil {
		t.Fatal(err)
	}
	waits("while its disk is copied")
	awaitCopy(t, h, spec.ID, from, to.Source)
	if err := h.PivotDisk(t.Context(), spec.ID, from, to.Source); err != nil {
		t.Fatal(err)
	}
	waits("after the move")
	if _, err := h.Stop(t.Context(), spec.ID, 0); err != nil {
		t.Fatal(err)
	}
	spec.Disks[0].Source = to.Source
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	c := m.client(t)
	text, err := c.DomainGetXMLDesc(m.domain(t, c, spec.ID), 0)
	if err != nil || strings.Contains(text, "<rng") || !strings.Contains(text, "pc-i440fx") || !strings.Contains(text, to.Source.Path) {
		t.Errorf("started anew it is not what was asked for: %v: %s", err, text)
	}
	if d := oneDomain(t, h); len(d.Pending)+len(d.Drift) > 0 {
		t.Errorf("started anew it is %+v", d)
	}
}

func awaitCopy(t testing.TB, h *libvirt.Hypervisor, id string, from, to plugins.Source) {
	t.Helper()
	poll := time.NewTicker(50 * time.Millisecond)
	defer poll.Stop()
	for deadline := time.After(bootTimeout); ; {
		c, err := h.DiskCopy(t.Context(), id, from, to)
		if err != nil {
			t.Fatal(err)
		}
		if c.Complete {
			return
		}
		select {
		case <-deadline:
			t.Fatalf("the copy is %+v", c)
		case <-poll.C:
		}
	}
}
