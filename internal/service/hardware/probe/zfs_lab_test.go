//go:build lab

package probe_test

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/internal/service/hardware/probe"
)

func TestARealZFSMirrorIsJudged(t *testing.T) {
	if !lab.OnHost() {
		lab.Host{ZFS: true, MemoryMiB: 1024}.Retest(t, "^TestARealZFSMirrorIsJudged$")
		return
	}
	host := &probe.Host{Root: os.DirFS("/"), Run: func(ctx context.Context, program string, args ...string) ([]byte, error) {
		return exec.CommandContext(ctx, program, args...).CombinedOutput()
	}}
	uses := []probe.Use{{Kind: api.KindPool, Name: "vms", ZFS: &api.ZFSPool{Dataset: "tank/vms"}}}
	for _, step := range []struct{ script, state, detail string }{
		{"truncate -s 96M /tmp/a /tmp/b /tmp/c; zpool create -m none -o cachefile=none tank mirror /tmp/a /tmp/b", ok, ""},
		{"zpool offline -f tank /tmp/b", failing, "DEGRADED, b is FAULTED"},
		{"zpool replace -w tank /tmp/b /tmp/c", ok, ""},
		{"dd if=/dev/zero of=/tmp/c bs=1M seek=4 count=88 conv=notrunc; zpool scrub -w tank", failing, "c has read, write or checksum"},
		{"zpool export tank; rm /tmp/c; zpool import -d /tmp tank", failing, "was /tmp/c is UNAVAIL"},
	} {
		if out, err := host.Run(t.Context(), "sh", "-ec", step.script); err != nil {
			t.Fatalf("%s: %v: %s", step.script, err, out)
		}
		pool := expect(t, host.Check(t.Context(), uses), "tank", step.state, step.detail)
		if !slices.Equal(pool.Pools, []string{"vms"}) {
			t.Errorf("got %+v", pool)
		}
	}
}
