//go:build lab

package libvirt_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
	"github.com/debvisor/debvisor/plugins/libvirt"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

// twoMachines is two lab nodes of one cluster. Their guests migrate live, as with KVM.
func twoMachines(t testing.TB) [2]*machine {
	t.Helper()
	l := lab.StartLibvirt(t, 2)
	guest, cluster := lab.TinyGuestFor(t), uuid.NewString()
	var out [2]*machine
	for i, node := range l.Nodes() {
		out[i] = &machine{node: node, guest: guest, alwaysLive: true, config: libvirt.Config{
			Socket: node.Socket, ClusterID: cluster, StateDir: filepath.Join(l.Dir(), fmt.Sprintf("s%d", i+1)),
			Logger: hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Output: testWriter{t}}),
		}}
	}
	return out
}

// beyond reads the guest's console until it has printed a number above last, and
// returns it.
func beyond(t testing.TB, h plugins.Hypervisor, id string, last int) int {
	t.Helper()
	c, err := h.Console(t.Context(), id, true)
	if err != nil {
		t.Fatal(err)
	}
	timer := time.AfterFunc(bootTimeout, func() { _ = c.Close() })
	defer timer.Stop()
	defer func() { _ = c.Close() }()
	ticks := regexp.MustCompile(`tick (\d+)\r?\n`)
	var seen strings.Builder
	p := make([]byte, 4096)
	for {
		n, err := c.Read(p)
		seen.Write(p[:n])
		highest := 0
		for _, m := range ticks.FindAllStringSubmatch(seen.String(), -1) {
			n, _ := strconv.Atoi(m[1])
			highest = max(highest, n)
		}
		if highest > last {
			return highest
		}
		if err != nil {
			t.Fatalf("the console ended (%v) before the guest counted beyond %d: %q", err, last, seen.String())
		}
	}
}

func TestMigratorKeepsItsContract(t *testing.T) {
	t.Parallel()
	machines := twoMachines(t)
	for i := range machines {
		makeBridge(t, machines[i], "dvbr0")
	}
	store, err := dir.Open(dir.Config{})
	if err != nil {
		t.Fatal(err)
	}
	volume := uuid.NewString()
	plugintest.Migrator(t, plugintest.Migrators{
		Open: func(t testing.TB, i int) plugintest.Migrating { return machines[i].open(t).(*libvirt.Hypervisor) },
		Spec: func(t testing.TB) plugins.DomainSpec {
			spec := machines[0].spec(t)
			spec.NICs = []plugins.NICSpec{{Bridge: "dvbr0", MAC: "52:54:00:aa:bb:cc"}}
			spec.Seed, spec.SeedID = &api.CloudInit{Hostname: "mover"}, "seed-1"
			leaveStill(t, machines[1], spec.ID)
			return spec
		},
		Disk: func(t testing.TB, place int) plugins.Source {
			t.Helper()
			pool := plugins.PoolSpec{Name: "local", Path: filepath.Join(filepath.Dir(machines[0].config.StateDir), fmt.Sprint("pool", place))}
			if err := store.DeleteVolume(t.Context(), pool, volume); err != nil {
				t.Fatal(err)
			}
			made, err := store.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: volume, Format: api.FormatQCOW2, SizeBytes: 16 * api.MiB})
			if err != nil {
				t.Fatal(err)
			}
			return made.Source
		},
		Counted: func(t testing.TB, h plugins.Hypervisor, id string, last int) int {
			for _, m := range machines {
				if _, err := os.Stat(stillNote(m, id)); err == nil && last > 0 { // the guest has arrived once
					t.Error("the note of an earlier start, that the guest stands still, outlived its arrival")
				}
			}
			return beyond(t, h, id, last)
		},
		Slowly: 32 * api.MiB,
		Crash: func(t testing.TB, i int) {
			t.Helper()
			if err := machines[i].node.Crash(); err != nil {
				t.Fatal(err)
			}
		},
	})
}
