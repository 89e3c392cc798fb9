package libvirt_test

import (
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

func TestXenRebootIsNoShutdown(t *testing.T) {
	const jobInfo, listDomains, running, shutOff, noID = 163, 273, 1, 5, 1<<32 - 1
	id := uuid.New()
	spec := plugins.DomainSpec{ID: id.String(), Name: "web", ClusterID: "cluster", CPUs: 1, MemoryBytes: api.GiB}
	text, err := libvirt.Render(spec, libvirt.AccelXen)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		state, job uint32
		want       string
	}{
		"between two domains":             {shutOff, 2, api.InstanceRunning},
		"shut down":                       {shutOff, 0, api.InstanceStopped},
		"vanished while libvirt was down": {running, 0, api.InstanceFailed},
	} {
		d := newFakeDaemon(t)
		d.replies[listDomains] = slices.Concat(xdrString(xdrInts(1), "web"), id[:], xdrInts(noID, 1))
		d.replies[procDomainState] = xdrInts(c.state, 1)
		d.replies[procDomainXML] = xdrString(nil, text)
		d.replies[jobInfo] = append(xdrInts(c.job), make([]byte, 11*8)...)
		h, err := libvirt.Open(libvirt.Config{Socket: d.socket, ClusterID: spec.ClusterID, StateDir: t.TempDir(), Accel: libvirt.AccelXen})
		if err != nil {
			t.Fatal(err)
		}
		if all, err := h.Domains(t.Context()); err != nil || len(all) != 1 || all[0].State != c.want {
			t.Errorf("%s: got %+v and %v, want %s", name, all, err, c.want)
		}
		_ = h.Close()
	}
}
