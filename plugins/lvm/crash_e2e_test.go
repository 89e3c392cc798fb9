//go:build e2e && !race

package lvm_test

import (
	"errors"
	"slices"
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
	crashes.Killed(t, "images", func(f *fake, name string) {
		f.Volumes = append(f.Volumes, &fakeVolume{Identity: 1, Name: name, Bytes: fakeExtent, Made: time.Now().Unix()})
	}, func(f *fake) (names []string) {
		for _, v := range f.Volumes {
			if strings.HasPrefix(v.Name, "new-") {
				names = append(names, v.Name)
			}
		}
		return names
	})
}

// TestAPutBackThatDiedIsWholeForWhoeverLooks asks for nothing but the status of
// the pool: the volume is as before or as at the snapshot, and alone.
func TestAPutBackThatDiedIsWholeForWhoeverLooks(t *testing.T) {
	t.Parallel()
	after := crashes.Prepare(t, "apply")
	before := state(after)
	if err := after.Do("apply"); err != nil {
		t.Fatal(err)
	}
	either := []string{before, state(after)}
	crashes.Every(t, "apply", func(m machine, where string) {
		if _, err := m.Status(t.Context(), m.Pool); err != nil {
			t.Fatal(err)
		}
		if got := state(m); !slices.Contains(either, got) {
			t.Errorf("%s: there is\n%s\nwant either of\n%s", where, got, strings.Join(either, "\nor\n"))
		}
	})
}

// TestAVolumeThatCannotGetItsNameBackIsNoLeftover: it is old, and called as one.
func TestAVolumeThatCannotGetItsNameBackIsNoLeftover(t *testing.T) {
	t.Parallel()
	m := crashes.Prepare(t, "apply")
	m.Change(func(f *fake) {
		v := f.find("volume-" + plugintest.CrashVolume)
		v.Name, v.Text, v.Made, f.Busy = "old-"+plugintest.CrashVolume, "all that there is", 1, true
	})
	if _, err := m.Status(t.Context(), m.Pool); err != nil {
		t.Fatal(err)
	}
	again := plugins.VolumeSpec{ID: plugintest.CrashVolume, Format: api.FormatRaw, SizeBytes: api.MiB}
	if _, err := m.CreateVolume(t.Context(), m.Pool, again); api.CodeOf(err) != api.CodeUnavailable {
		t.Errorf("another volume is made in its place: %v", err)
	}
	m.Change(func(f *fake) { f.Busy = false })
	if _, err := m.CreateVolume(t.Context(), m.Pool, again); err != nil {
		t.Error(err)
	}
	m.Change(func(f *fake) {
		if v := f.find("volume-" + plugintest.CrashVolume); v == nil || v.Text != "all that there is" {
			t.Errorf("the volume is %+v", v)
		}
	})
}

// TestAnImageIsKeptForAVolumeThatWasPutBack reverts, and dies while it does.
func TestAnImageIsKeptForAVolumeThatWasPutBack(t *testing.T) {
	t.Parallel()
	kept := func(m machine, where string) {
		t.Helper()
		err := m.DeleteImage(t.Context(), m.Pool, plugintest.CrashImage)
		if e := api.AsError(err); api.CodeOf(err) != api.CodeConflict || e.Next != "delete that volume first" {
			t.Errorf("%s: the image goes: %v", where, err)
		}
	}
	kept(crashes.Prepare(t, "apply"), "before it is put back")
	crashes.Every(t, "apply", func(m machine, where string) {
		kept(m, where)
		for range 2 {
			if err := m.Do("apply"); err != nil {
				t.Fatal(err)
			}
			kept(m, where+", put back again")
		}
		if err := m.Do("drop"); err != nil {
			t.Fatal(err)
		}
		kept(m, where+", without the snapshot")
		if err := errors.Join(m.Do("delete volume"), m.Do("delete image")); err != nil {
			t.Errorf("%s: %v", where, err)
		}
		if left := state(m); left != "" {
			t.Errorf("%s: left: %s", where, left)
		}
	})
}

// TestAVolumeWithoutATagKeepsItsImage has one that was made before there were
// tags.
func TestAVolumeWithoutATagKeepsItsImage(t *testing.T) {
	t.Parallel()
	m := crashes.Prepare(t, "apply")
	m.Change(func(f *fake) { f.find("volume-" + plugintest.CrashVolume).Tags = nil })
	for _, when := range []string{"before", "after"} {
		if err := m.Do("delete image"); api.CodeOf(err) != api.CodeConflict {
			t.Errorf("%s it is put back its image goes: %v", when, err)
		}
		if err := m.Do("apply"); err != nil {
			t.Fatal(err)
		}
	}
}
