//go:build e2e && !race

package rbd_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

func TestACrashAtAnyCommandIsMended(t *testing.T) {
	t.Parallel()
	crashes.Run(t)
}

func TestWhatAKilledProcessWasMakingIsRemoved(t *testing.T) {
	t.Parallel()
	crashes.Killed(t, "own", func(f *fake, name string) {
		f.Images = append(f.Images, &fakeImage{Identity: 1, Name: name, Bytes: api.MiB, Made: time.Now()})
	}, func(f *fake) (names []string) {
		for _, i := range f.Images {
			if strings.HasPrefix(i.Name, "new-") || strings.HasPrefix(i.Name, "gone-") {
				names = append(names, i.Name)
			}
		}
		return names
	})
}

// A guest that was killed has its disk open for a while yet.
func TestAVolumeThatIsOpenGoesOnceItIsClosed(t *testing.T) {
	t.Parallel()
	m := crashes.Machine(t)
	if _, err := m.CreateVolume(t.Context(), m.Pool, plugins.VolumeSpec{ID: plugintest.CrashVolume, Format: api.FormatRaw, SizeBytes: api.MiB}); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Status(t.Context(), m.Pool); err != nil { // which sweeps, and the next one does not
		t.Fatal(err)
	}
	m.Change(func(f *fake) { f.Images[0].Open = true })
	if err := m.DeleteVolume(t.Context(), m.Pool, plugintest.CrashVolume); err == nil {
		t.Error("a volume that is open is deleted")
	}
	m.Change(func(f *fake) { f.Images[0].Open = false })
	if _, err := m.Status(t.Context(), m.Pool); err != nil {
		t.Fatal(err)
	}
	if left := state(m); left != "" {
		t.Errorf("it is closed, and the pool holds %s", left)
	}
}
