package health_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// mountOn has a node report the pool nas on NFS. edit may be nil.
func mountOn(node string, edit func(*api.PoolMount)) func(*world) {
	return func(w *world) {
		mount := api.PoolMount{FileSystem: "nfs4", LockTimeout: 90 * time.Second, NFSClient: node, Heartbeat: true}
		if edit != nil {
			edit(&mount)
		}
		w.reportNode(node, func(r *fsm.NodeReport) {
			for i := range r.Pools {
				if r.Pools[i].Pool == "nas" {
					r.Pools[i].Mount = mount
				}
			}
		})
	}
}

func setUpNFS(w *world) {
	protectWeb(w)
	w.must(fsm.Pools.Put(&api.Pool{Meta: named("nas"), Driver: api.PoolDir, Path: "/srv/nas", Shared: true, RevokeLocks: true}))
	for node := range fsm.Nodes.All(w.view()) {
		mountOn(node.Name, nil)(w)
	}
}

func mountedUnsafely(node, problem string) fault {
	return fault{problem, mountOn(node, func(m *api.PoolMount) { m.Unsafe = problem }), byHand("Drain node "+node, mountOn(node, nil))}
}

func mountPromises() []promise {
	withDisk := func(w *world) {
		setUpNFS(w)
		w.noFailover = nil
		w.must(fsm.Volumes.Put(&api.Volume{Meta: owned("data"), Pool: "nas", SizeBytes: api.GiB}))
		w.editWeb(func(vm *api.VM) { vm.Disks = []api.Disk{{Name: "root", Volume: "data"}} })
	}
	repair := byHand("Correct that", mountOn("node2", nil))
	return []promise{
		{kind: api.KindPool, name: "nas", code: api.EventPoolMountUnsafe, setUp: setUpNFS, faults: []fault{
			mountedUnsafely("node2", "NFS 3"), mountedUnsafely("node3", "soft")}},
		{kind: api.KindVM, name: "web", code: api.EventHANotReady, setUp: withDisk, faults: []fault{mountedUnsafely("node3", "nolock")}},
		{kind: api.KindPool, name: "nas", code: api.EventLocksNotRevocable, setUp: setUpNFS, faults: []fault{
			{"two hosts with one name", mountOn("node2", func(m *api.PoolMount) { m.NFSClient = "node3" }), repair},
			{"no heartbeat", mountOn("node2", func(m *api.PoolMount) { m.Heartbeat = false }), repair},
		}},
	}
}

func TestThePlanOfRevokeLocksStatesItsPrice(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	setUpNFS(w)
	w.applyEdit(`PATCH pools/nas {"revoke_locks":false}`)
	mountOn("node2", func(m *api.PoolMount) { m.Heartbeat = false })(w)
	w.settle()
	w.wantNote(`PATCH pools/nas {"revoke_locks":true}`, "would wait", false)
	const price = "also those without HA"
	w.wantNote(`PATCH pools/nas {"revoke_locks":true}`, price, true)
	w.applyEdit(`PATCH pools/nas {"revoke_locks":true}`)
	w.wantNote(`PATCH pools/nas {"copies":2}`, price, false)
	w.expectStatus(400, "root", "PATCH", "/v1/pools/local", `{"revoke_locks":true}`)
}

func TestAnUnsafeMountTakesNoNewVolumes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	setUpNFS(w)
	const inNAS = `{"pool":"nas","size_bytes":1048576}`
	w.call("root", "PUT", "/v1/volumes/outside", `{"pool":"local","size_bytes":1048576}`)
	mountOn("node2", func(m *api.PoolMount) { m.Unsafe = "soft" })(w)
	w.expectStatus(409, "root", "PUT", "/v1/volumes/new", inNAS)
	w.expectStatus(409, "root", "PUT", "/v1/vms/new", `{"cpus":1,"memory_bytes":67108864,"disks":[{"name":"a",`+inNAS[1:]+`]}`)
	if moved := w.request("root", "POST", "/v1/volumes/outside/move", `{"pool":"nas"}`); !strings.Contains(moved.Body.String(), "unsafely") {
		t.Errorf("a move into the pool: %d %s", moved.Code, moved.Body)
	}
	mountOn("node2", nil)(w)
	w.call("root", "PUT", "/v1/volumes/new", inNAS)
}
