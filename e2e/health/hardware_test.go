package health_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// installHardware gives node2 one healthy component of each type, named after it.
func installHardware(w *world) {
	report := &service.HardwareReport{}
	for _, kind := range []string{api.ComponentDisk, api.ComponentMD, api.ComponentZFS, api.ComponentMultipath, api.ComponentBond} {
		report.Components = append(report.Components, api.HardwareComponent{Type: kind, Name: kind, State: api.ConditionOK})
	}
	w.hosts["node2"].Hardware = report
}

func breaking(broken api.HardwareComponent, says string) fault {
	broken.Name = broken.Type
	broken.State = api.ConditionFailing
	return fault{says, func(w *world) {
		all := w.hosts["node2"].Hardware.Components
		all[slices.IndexFunc(all, func(c api.HardwareComponent) bool { return c.Type == broken.Type })] = broken
	}, byHand(says, installHardware)}
}

func cephReports(node, status string) func(*world) {
	return func(w *world) { w.hosts[node].Ceph = map[string]service.CephReport{"ceph": {Status: status}} }
}

// setUpCeph adds a healthy pool, whose Ceph does not answer node3.
func setUpCeph(w *world) {
	w.must(fsm.Pools.Put(&api.Pool{Meta: named("ceph"), Driver: api.PoolRBD,
		RBD: &api.RBDPool{Monitors: []string{"192.0.2.1"}, CephPool: "vms"}}))
	for node := range w.hosts {
		w.reportNode(node, func(*fsm.NodeReport) {})
		cephReports(node, service.CephHealthy)(w)
	}
	cephReports("node3", "")(w)
}

func hardwarePromises() []promise {
	node2 := func(code string, faults ...fault) promise {
		return promise{kind: api.KindNode, name: "node2", code: code, setUp: installHardware, faults: faults}
	}
	recovers := byHand("ceph health detail", cephReports("node2", service.CephHealthy))
	return []promise{
		{kind: api.KindPool, name: "ceph", code: api.EventCephUnhealthy, setUp: setUpCeph, faults: []fault{
			{"an OSD is down", cephReports("node2", "HEALTH_WARN"), recovers},
			{"an object is damaged", cephReports("node2", "HEALTH_ERR"), recovers}}},
		node2(api.EventDiskFailing,
			breaking(api.HardwareComponent{Type: api.ComponentDisk, System: true}, "First back up"),
			breaking(api.HardwareComponent{Type: api.ComponentDisk, Stores: []string{"vault"}}, "copy those backups")),
		node2(api.EventStorageDegraded,
			breaking(api.HardwareComponent{Type: api.ComponentMD}, "replace only the failed disk"),
			breaking(api.HardwareComponent{Type: api.ComponentMD, Rebuilding: true}, "remove no disk"),
			breaking(api.HardwareComponent{Type: api.ComponentZFS, Offline: true}, "Keep all of its disks"),
			breaking(api.HardwareComponent{Type: api.ComponentMultipath}, "lost path")),
		node2(api.EventLinkDegraded,
			breaking(api.HardwareComponent{Type: api.ComponentBond}, "Repair the cable"),
			breaking(api.HardwareComponent{Type: api.ComponentBond, Offline: true, System: true}, "network card")),
	}
}

func (w *world) startVMIn(pool string) {
	w.must(fsm.Volumes.Put(&api.Volume{Meta: owned("data"), Pool: pool, SizeBytes: api.GiB}))
	w.startVM(api.VM{Meta: owned("db"), Disks: []api.Disk{{Name: "root", Volume: "data"}}})
}

func TestAFailingDiskNamesItsVMsAndAlertsOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.startVMIn("local")
	installHardware(w)
	breaking(api.HardwareComponent{Type: api.ComponentDisk, Pools: []string{"local"}}, "").cause(w)
	w.settle()
	w.hosts["node2"].Hardware.Age = time.Hour
	all := get[api.HardwareHealth](w, "/v1/nodes/node2/hardware").Components
	if !slices.Equal(all[0].VMs, []string{"default/db"}) || all[1].State != api.ConditionUnknown {
		t.Errorf("got %+v, want only db on the disk, and no old result that is ok", all)
	}
	db := promise{kind: api.KindVM, name: "db", code: api.EventDiskFailing}
	if c := db.worstOf(get[[]api.Condition](w, "/v1/conditions")); c.CausedBy != "node/node2" {
		t.Errorf("got %+v", c)
	}
	w.hosts["node2"].Hardware = nil // its agent restarts
	w.settle()
	alerts := slices.DeleteFunc(w.delivered["chat"], func(a *api.Alert) bool { return a.Labels["event"] != api.EventDiskFailing })
	if len(alerts) != 1 || alerts[0].State != api.AlertFiring {
		t.Errorf("got %+v, want one firing alert", alerts)
	}
}

func TestAnUnhealthyCephNamesItsVMsAndSilenceIsNoRepair(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	setUpCeph(w)
	w.startVMIn("ceph")
	cephReports("node2", "HEALTH_WARN")(w)
	w.settle()
	db := promise{kind: api.KindVM, name: "db", code: api.EventCephUnhealthy}
	if c := db.worstOf(get[[]api.Condition](w, "/v1/conditions")); c.CausedBy != "pool/ceph" {
		t.Errorf("got %+v", c)
	}
	cephReports("node2", "")(w)
	w.hosts["node1"].Ceph["ceph"] = service.CephReport{Status: service.CephHealthy, Age: time.Hour}
	w.settle()
	pool := promise{kind: api.KindPool, name: "ceph", code: api.EventCephUnhealthy}
	if c := pool.worstOf(get[[]api.Condition](w, "/v1/conditions")); c.State != api.ConditionUnknown {
		t.Errorf("got %+v, want unknown", c)
	}
	alerts := slices.DeleteFunc(w.delivered["chat"], func(a *api.Alert) bool { return a.Labels["event"] != api.EventCephUnhealthy })
	if len(alerts) != 1 || alerts[0].State != api.AlertFiring {
		t.Errorf("got %+v, want one firing alert", alerts)
	}
}

func (w *world) AskCeph(context.Context, string) service.CephVerdict { return w.ceph }

func TestCephRefusesAWatchdogTestButNeverAPowerCut(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.classes = map[string]string{"node3": api.HostClassB}
	w.register("node3")
	for node := range w.hosts {
		w.do(fsm.SetVoter.Entry(fsm.NodeVoter{Node: node, Voter: true}))
	}
	w.storeSecret("bmc")
	w.must(fsm.Boards.Put(&api.Board{Meta: named("node3"), Driver: api.BoardRedfish, Address: "192.0.2.1", User: "ops", Secret: "bmc"}))
	warns := func(action string) bool {
		return strings.Contains(string(w.call("root", http.MethodPost, "/v1/nodes/node3/power/"+action+"?plan=true", "")), "ceph_needs_node")
	}
	w.call("root", http.MethodPost, "/v1/nodes/node3/fence-test?plan=true", "")
	if warns(api.BoardOff) {
		t.Error("the plan warns although Ceph agrees")
	}
	w.ceph.Obstacle = "unsafe"
	if !warns(api.BoardOff) || !warns(api.BoardReset) || warns(api.BoardOn) {
		t.Error("want a warning for off and reset only")
	}
	if answer := w.request("root", http.MethodPost, "/v1/nodes/node3/fence-test", ""); answer.Code != http.StatusConflict {
		t.Errorf("got %d %s", answer.Code, answer.Body)
	}
	w.call("root", http.MethodPost, "/v1/nodes/node3/power/off", "")
	w.call("root", http.MethodPost, "/v1/cluster/shutdown", "{}")
}
