package hardware

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

const backUpFirst = "First back up the VMs that depend on it, to a store on other disks. "

// componentTypes has the condition of each type of component, and the repair that keeps the data.
var componentTypes = map[string]struct{ noun, code, advice string }{
	api.ComponentDisk: {"disk", api.EventDiskFailing, backUpFirst +
		"If the disk is not part of an intact mirror or RAID, move all volumes off it, also detached ones. " +
		"Only then replace the disk, identified by its serial number. Run no self-test or file system repair before that."},
	api.ComponentMD: {"RAID array", api.EventStorageDegraded, backUpFirst +
		"Then replace only the failed disk, identified by its serial number, and add the new one with mdadm --add. " +
		"Do not create the array again."},
	api.ComponentZFS: {"ZFS pool", api.EventStorageDegraded, backUpFirst +
		"Then read zpool status -v, and replace only the failed disk with zpool replace, never with zpool add. " +
		"Restore volumes with permanent errors from an earlier backup."},
	api.ComponentMultipath: {"multipath device", api.EventStorageDegraded,
		"Repair the cable, switch port or storage controller of the lost path. " +
			"Migrate the node's VMs before you work on a path that is still active."},
	api.ComponentBond: {"bond", api.EventLinkDegraded,
		"Repair the cable, switch port or network card of the lost port. " +
			"Migrate the node's VMs before you work on a port that is still up."},
}

func adviceFor(c *api.HardwareComponent) string {
	advice := componentTypes[c.Type].advice
	switch {
	case c.Type == api.ComponentBond || c.Type == api.ComponentMultipath:
		return advice
	case c.Offline:
		return "Keep all of its disks, and check their cables, power and controller. Do not create, format or force anything " +
			"on them. If they do not return, recover the VMs from their newest copies onto other storage."
	case c.Rebuilding:
		advice = backUpFirst + "Wait until the rebuild has finished, and remove no disk before that."
	}
	if len(c.Stores) > 0 {
		return "It holds a backup store, so copy those backups to another store before any repair. " + advice
	}
	return advice
}

func judgeNodes(r *service.Report) {
	for node := range fsm.Nodes.All(r.View) {
		health := healthOf(r.Evidence, node.Name)
		if health == nil {
			keepAlerts(r, node)
			continue
		}
		for i := range health.Components {
			judgeComponent(r, node, health, &health.Components[i])
		}
	}
}

// judgeComponent only counts the VMs, so that a reader who may not see one of them still sees the failure.
func judgeComponent(r *service.Report, node *api.Node, health *api.HardwareHealth, part *api.HardwareComponent) {
	kind, known := componentTypes[part.Type]
	if !known { // the node has a later release
		return
	}
	subject := fmt.Sprintf("%s %s of node %s", kind.noun, part.Name, node.Name)
	if part.Serial != "" {
		subject += " (serial number " + part.Serial + ")"
	}
	c := r.Check(&node.Meta, kind.code).With("device", part.Name).At(health.ObservedAt).See("node hardware %s", node.Name)
	switch part.State {
	case api.ConditionOK:
		c.OK("%s: %s", subject, part.Detail)
	case api.ConditionFailing:
		c.Fail("%s: %s; VMs that depend on it: %d", subject, part.Detail, len(dependentVMs(r.View, node.Name, part)))
		c.Manually("%s", adviceFor(part))
	default:
		c.Unknown("%s cannot be checked: %s", subject, part.Detail)
	}
}

// keepAlerts keeps the silence of a node from reading as a repair. Without an alert, it may not have such hardware at all.
func keepAlerts(r *service.Report, node *api.Node) {
	codes := []string{api.EventDiskFailing, api.EventStorageDegraded, api.EventLinkDegraded}
	for a := range fsm.Alerts.Ordered(r.View, "firing") {
		i := slices.Index(codes, a.Labels["event"])
		if i >= 0 && a.Kind == api.KindNode && a.Object == node.Name {
			r.Check(&node.Meta, codes[i]).Unknown("node %s has not reported on its hardware", node.Name).Because(api.KindNode, node.Name)
			codes = slices.Delete(codes, i, i+1)
		}
	}
}

// judgeVMs repeats each failure for the VMs that depend on the component. Only the node's condition alerts.
func judgeVMs(r *service.Report) {
	judgeCephVMs(r)
	for node := range fsm.Nodes.All(r.View) {
		report := r.Hosts[node.Name].Hardware
		if report == nil {
			continue
		}
		for _, part := range report.Components {
			kind, known := componentTypes[part.Type]
			if !known || part.State != api.ConditionFailing {
				continue
			}
			for _, key := range dependentVMs(r.View, node.Name, &part) {
				c := r.Check(&fsm.VMs.Get(r.View, key).Meta, kind.code).With("node", node.Name).With("device", part.Name)
				c.Fail("vm %s depends on %s %s of node %s, which needs repair", key, kind.noun, part.Name, node.Name)
				c.Because(api.KindNode, node.Name).Manually("%s", adviceFor(&part))
				c.Superseded = true
				c.Names = []service.Ref{service.RefOf(api.KindNode, &node.Meta)}
			}
		}
	}
}
