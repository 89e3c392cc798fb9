//go:build lab && !race

package lvm_test

import (
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// torn puts a volume into the one state in which it has no name, as a process leaves
// it that is killed while it puts the volume back: whoever looks next finishes that.
// What one leaves that is killed at another command is tried without the real lvm.
func torn(t *testing.T) {
	s, pool := open(t), thinPool(t)
	v := made(t, s, pool, 4*api.MiB)
	disk, one := plugins.DiskSpec{Name: "root", Source: v.Source}, uuid.NewString()
	write(t, v.Source, "then")
	if err := s.TakeDisk(t.Context(), disk, one); err != nil {
		t.Fatal(err)
	}
	write(t, v.Source, "now.")
	must(t, "lvcreate", "-qq", "--yes", "--snapshot", "--setactivationskip", "n", "--name", "back-"+v.ID, group+"/vm-"+one+"-"+v.ID)
	// Whoever works on any disk of the group finishes it from here on, also another
	// of these tests.
	must(t, "lvrename", "-qq", group, "volume-"+v.ID, "old-"+v.ID)
	listed, err := s.List(t.Context(), pool)
	if err != nil || len(listed) != 1 || listed[0].ID != v.ID {
		t.Fatalf("List: %+v, %v", listed, err)
	}
	if got := read(t, v.Source); !strings.HasPrefix(got, "then") {
		t.Errorf("it begins with %.10q", got)
	}
	if err := s.DeleteVolume(t.Context(), pool, v.ID); err != nil {
		t.Fatal(err)
	}
	if left := list(t, pool); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}
