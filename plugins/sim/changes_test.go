package sim_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/plugintest"
	"github.com/debvisor/debvisor/plugins/sim"
)

type backupRig struct {
	h     *sim.Hypervisor
	store *sim.Storage
	pool  plugins.PoolSpec
	spec  plugins.DomainSpec
}

func succeed(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func newBackupRig(t *testing.T) backupRig {
	return openBackupRig(t, sim.Config{Dir: t.TempDir(), ClusterID: uuid.NewString()})
}

func openBackupRig(t *testing.T, config sim.Config) backupRig {
	h, err := sim.OpenHypervisor(config)
	succeed(t, err)
	store, err := sim.OpenStorage(config)
	succeed(t, err)
	return backupRig{h, store, plugins.PoolSpec{Name: "local", Path: filepath.Join(config.Dir, "pool")},
		plugins.DomainSpec{ID: uuid.NewString(), Name: "default.web", ClusterID: config.ClusterID, CPUs: 1, MemoryBytes: api.GiB}}
}

func (r backupRig) write(t testing.TB, source plugins.Source, p []byte, offset int64) {
	w, err := r.h.OpenDisk(t.Context(), source)
	succeed(t, err)
	_, err = w.WriteAt(p, offset)
	succeed(t, err, w.Close())
}

func (r backupRig) read(t *testing.T, source plugins.Source) (content, state []byte) {
	c, err := r.h.CaptureDisks(t.Context(),
		plugins.CaptureSpec{DomainID: r.spec.ID, Disks: []plugins.DiskSpec{{Source: source}}, Series: uuid.NewString(),
			Mark: uuid.NewString()})
	succeed(t, err)
	view, err := c.Disk(t.Context(), 0)
	succeed(t, err)
	content = make([]byte, view.Size())
	_, err = view.ReadAt(content, 0)
	succeed(t, err)
	state, err = c.HostState(t.Context())
	succeed(t, err, c.Close(t.Context(), true))
	return content, state
}

func (r backupRig) create(t *testing.T, image string) plugins.Stored {
	v, err := r.store.CreateVolume(t.Context(), r.pool,
		plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2, SizeBytes: api.MiB, Image: image})
	succeed(t, err)
	return v
}

func TestChangesKeepTheirContract(t *testing.T) {
	t.Parallel()
	r := newBackupRig(t)
	plugintest.Changes(t, plugintest.ChangesRig{
		Open: func(testing.TB) plugintest.Tracking { return r.h }, Spec: r.spec,
		Disks:  []plugintest.TrackedDisk{{Store: r.store, Pool: r.pool, Format: api.FormatQCOW2}},
		Booted: func(testing.TB, plugintest.Tracking, int) {},
		Write: func(t testing.TB, _ plugintest.Tracking, spec plugins.DomainSpec, disk int, offset int64, text string) {
			r.write(t, spec.Disks[disk].Source, append([]byte(text), make([]byte, 512-len(text))...), offset)
		},
		Kill: func(t testing.TB, _ plugintest.Tracking) { succeed(t, r.h.Crash(r.spec.ID)) },
	})
}

func TestBytesFollowAVolume(t *testing.T) {
	t.Parallel()
	r, other, ctx := newBackupRig(t), newBackupRig(t), t.Context()
	want := append([]byte("an image"), make([]byte, api.MiB-8)...)
	image, err := r.store.ImportImage(ctx, r.pool, plugins.ImageSpec{
		ID: uuid.NewString(), Format: api.FormatRaw, SizeBytes: 8, SHA256: fmt.Sprintf("%x", sha256.Sum256(want[:8])),
	}, bytes.NewReader(want[:8]))
	succeed(t, err)
	for _, written := range []string{"", "written"} {
		v, received := r.create(t, image.ID), other.create(t, "")
		if copy(want[5000:], written); written != "" {
			r.write(t, v.Source, []byte(written), 5000)
		}
		clone, err := r.store.CloneVolume(ctx, r.pool, v.ID, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2})
		succeed(t, err)
		copied, err := r.store.CopyVolume(ctx, other.pool, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw}, v, nil)
		var wire bytes.Buffer
		succeed(t, err, r.store.SendVolume(ctx, r.pool, plugins.Transfer{ID: v.ID, Tell: func(plugins.Progress) {}}, &wire),
			other.store.ReceiveVolume(ctx, other.pool, received.ID, &wire))
		moved := other.create(t, "")
		r.spec.Disks = []plugins.DiskSpec{{Name: "root", Source: v.Source}}
		succeed(t, r.h.Start(ctx, r.spec), r.h.CopyDisk(ctx, r.spec.ID, v.Source, moved.Source),
			r.h.PivotDisk(ctx, r.spec.ID, v.Source, moved.Source),
			r.h.PowerOff(r.spec.ID), r.store.DeleteVolume(ctx, r.pool, v.ID))
		for name, v := range map[string]plugins.Stored{"clone": clone, "copy": copied, "transfer": received, "move": moved} {
			if got, _ := r.read(t, v.Source); !bytes.Equal(got, want) {
				t.Errorf("the %s of a volume with %q written has other bytes", name, written)
			}
		}
		if left, _ := filepath.Glob(filepath.Join(r.pool.Path, "*", v.ID+"*")); len(left) > 0 {
			t.Errorf("a deleted volume left %v", left)
		}
	}
}

func TestTextAndHostStateSurviveARestore(t *testing.T) {
	t.Parallel()
	r := newBackupRig(t)
	v, restored := r.create(t, ""), r.create(t, "")
	r.spec.TPM = true
	succeed(t, sim.WriteVolume(v.Source.Path, "a text"), r.h.Start(t.Context(), r.spec))
	content, state := r.read(t, v.Source)
	r.write(t, restored.Source, content, 0)
	if got, err := sim.ReadVolume(restored.Source.Path); err != nil || got != "a text" {
		t.Errorf("the restored disk has %q: %v", got, err)
	}
	r.spec.ID, r.spec.Name, r.spec.TPM = uuid.NewString(), "default.restored", false
	succeed(t, r.h.ReceiveHostState(t.Context(), r.spec, bytes.NewReader(state)))
	if again, stateAgain := r.read(t, restored.Source); !bytes.Equal(again, content) || state == nil || !bytes.Equal(stateAgain, state) {
		t.Errorf("the restored guest differs; its host state is %q, want %q", stateAgain, state)
	}
}
