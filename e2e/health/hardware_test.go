package health_test

import (
	"slices"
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

func hardwarePromises() []promise {
	node2 := func(code string, faults ...fault) promise {
		return promise{kind: api.KindNode, name: "node2", code: code, setUp: installHardware, faults: faults}
	}
	return []promise{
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
