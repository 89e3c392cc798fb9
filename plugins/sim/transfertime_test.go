package sim_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/sim"
)

func TestCopiesTakeTheTransferTimeAndCanBeCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := openBackupRig(t, sim.Config{Dir: t.TempDir(), ClusterID: uuid.NewString(), TransferTime: time.Hour})
		defer func() { succeed(t, r.h.Close()) }()
		id := uuid.NewString()
		volume, err := r.store.CreateVolume(t.Context(), r.pool, plugins.VolumeSpec{ID: id, Format: api.FormatQCOW2, SizeBytes: api.MiB})
		succeed(t, err)
		transfer := plugins.Transfer{ID: id, Tell: func(plugins.Progress) {}}
		for name, work := range map[string]func(){
			"backup":    func() { r.read(t, volume.Source) },
			"restore":   func() { r.write(t, volume.Source, []byte("data"), 0) },
			"migration": func() { succeed(t, r.store.SendVolume(t.Context(), r.pool, transfer, io.Discard)) },
		} {
			began := time.Now()
			work()
			if took := time.Since(began); took != time.Hour {
				t.Errorf("a %s takes %v, want an hour", name, took)
			}
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		_, err = r.h.OpenDisk(ctx, volume.Source)
		if took := time.Since(began); took != time.Minute || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a canceled restore ends after %v with %v", took, err)
		}
	})
}
