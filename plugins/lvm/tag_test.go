//go:build lab && !race

package lvm_test

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/lvm"
)

// tags are those of a logical volume.
func tags(t testing.TB, name string) string {
	t.Helper()
	return strings.TrimSpace(string(must(t, "lvs", "--noheadings", "-o", "lv_tags", group+"/"+name)))
}

// imageOf makes a volume of an image of its own.
func imageOf(t testing.TB, s *lvm.Storage, pool plugins.PoolSpec) (image string, v plugins.Stored) {
	t.Helper()
	text := "an image" + strings.Repeat("\x00", 504)
	sum := sha256.Sum256([]byte(text))
	spec := plugins.ImageSpec{ID: uuid.NewString(), Format: api.FormatRaw, SizeBytes: int64(len(text)), SHA256: hex.EncodeToString(sum[:])}
	_, err := s.ImportImage(t.Context(), pool, spec, strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	v, err = s.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: uuid.NewString(), Image: spec.ID, Format: api.FormatRaw, SizeBytes: 9 * api.MiB})
	if err != nil {
		t.Fatal(err)
	}
	return spec.ID, v
}

// tagged asks the real lvm what the tag of an image is built on: a thin snapshot
// takes it when it is made, keeps it under another name and when it grows, and
// does not inherit it.
func tagged(t *testing.T) {
	s, pool := open(t), thinPool(t)
	image, v := imageOf(t, s, pool)
	disk, one := plugins.DiskSpec{Name: "root", Source: v.Source}, uuid.NewString()
	if err := s.TakeDisk(t.Context(), disk, one); err != nil {
		t.Fatal(err)
	}
	clone, err := s.CloneVolume(t.Context(), pool, v.ID, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw})
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"vm-" + one + "-" + v.ID, "volume-" + clone.ID} {
		if got := tags(t, name); got != "" {
			t.Errorf("%s inherits %q", name, got)
		}
	}
	for range 2 {
		if got := tags(t, "volume-"+v.ID); got != "image-"+image {
			t.Errorf("the volume has the tags %q", got)
		}
		if err := s.DeleteImage(t.Context(), pool, image); api.CodeOf(err) != api.CodeConflict {
			t.Errorf("its image goes: %v", err)
		}
		if err := s.ApplyDisk(t.Context(), disk, one); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(s.DeleteVolume(t.Context(), pool, v.ID), s.DeleteImage(t.Context(), pool, image)); err != nil {
		t.Error(err)
	}
	if left := list(t, pool); !slices.Equal(left, []string{"volume-" + clone.ID}) {
		t.Errorf("left: %v", left)
	}
}

// leftHalfMade has what killed calls left under the name that they begin with.
func leftHalfMade(t *testing.T) {
	s, pool := open(t), thinPool(t)
	leave := func(id string) string {
		must(t, "lvcreate", "-qq", "--thinpool", pool.LVM.ThinPool, "--virtualsize", "8M", "--name", "new-"+id, group)
		return id
	}
	repeated, deleted := leave(uuid.NewString()), leave(uuid.NewString())
	v, err := s.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: repeated, Format: api.FormatRaw, SizeBytes: 4 * api.MiB})
	if err != nil || v.SizeBytes != 4*api.MiB {
		t.Errorf("the repetition made %+v, %v", v, err)
	}
	leave(repeated) // as by a call that was slower than another one
	if err := s.DeleteVolume(t.Context(), pool, deleted); err != nil {
		t.Error(err)
	}
	if _, err := s.Status(t.Context(), pool); err != nil {
		t.Error(err)
	}
	if left := list(t, pool); !slices.Equal(left, []string{"volume-" + repeated}) {
		t.Errorf("left: %v", left)
	}
}
