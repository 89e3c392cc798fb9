package copies

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

func planNotes(c service.Caller, plan *service.Plan) error {
	before := inventory.New(plan.Before, c.Now())
	after := inventory.New(plan.After, c.Now())
	for _, change := range plan.Changes {
		if t := fsm.Tasks.Get(plan.After, change.Key); change.Kind == api.KindTask && t != nil && t.Verb == api.TaskStandbyPromote {
			if vm := fsm.VMs.Get(plan.Before, t.Object); vm != nil && !t.Ended() && !fsm.LastRoundPossible(plan.Before, vm) {
				plan.Add(newerWarnings(c, before, vm, api.CopyStandby)...)
			}
		}
		if change.Kind == api.KindNode && len(change.After) == 0 {
			plan.Add(removalWarnings(c, plan, before, after, change.Key)...)
		}
	}
	plan.Add(poweredOffNotes(c, plan, after)...)
	plan.Add(migrationWarnings(c, plan, before)...)
	return nil
}

// removalWarnings names the VMs and stores that become unreachable with a removed node.
func removalWarnings(c service.Caller, plan *service.Plan, before, after *inventory.Inventory, node string) (warnings []api.Note) {
	var withCopy, withoutCopy []string
	seen := map[string]bool{}
	for _, one := range Visible(c, before.OnNode(node)) {
		key := api.Key(one.Tenant, one.VM)
		if one.Kind != api.CopyDisk || seen[key] {
			continue
		}
		seen[key] = true
		if vm := fsm.VMs.Get(plan.After, key); vm != nil && usableCopy(c, after, vm) != nil {
			withCopy = append(withCopy, key)
		} else {
			withoutCopy = append(withoutCopy, key)
		}
	}
	if len(withoutCopy) > 0 {
		warnings = append(warnings, plannote.Warning("disks_stranded",
			"these VMs cannot start without their disks on node %s, and no usable copy is listed as available: %s",
			node, service.FirstOf(withoutCopy)).On(api.KindNode, node))
	}
	if len(withCopy) > 0 {
		warnings = append(warnings, plannote.Warning("disks_stranded",
			"these VMs cannot start without their disks on node %s: %s; if its pools are intact, let the host join again, which loses "+
				"nothing[[; otherwise, to use older copies, run: %s]]", node,
			service.FirstOf(withCopy), cmdline.New("vm recover --lost --all-tenants")).On(api.KindNode, node))
	}
	warnings = append(warnings, purgeAdvice(c, plan, node)...)
	for state := range fsm.BackupStoreStates.All(plan.After) {
		if state.Node == node && c.Sees(api.KindBackupStore, state.Name) {
			warnings = append(warnings, plannote.Warning("store_stranded",
				"backup store %s is on node %s; its backups are unavailable unless other nodes have its directory mounted", state.Name,
				node).On(api.KindBackupStore, state.Name))
		}
	}
	return warnings
}

// purgeAdvice says how to keep the deleted VMs and volumes that are purged with a node which still works.
func purgeAdvice(c service.Caller, plan *service.Plan, node string) (notes []api.Note) {
	if fsm.Nodes.Get(plan.Before, node).Lease != api.NodeLive {
		return nil
	}
	for item := range fsm.Trash.All(plan.Before) {
		key := api.Key(item.Tenant, item.Name)
		if item.With == "" && fsm.Trash.Get(plan.After, key) == nil && c.Sees(api.KindTrash, key) {
			note := plannote.Info("trashed", "to keep the deleted %s %s, restore it and drain the node first", item.Kind, item.Of)
			restore := cmdline.New("trash restore %s/%s", item.Kind, item.Of).In(item.Tenant)
			notes = append(notes, plannote.Advise(note.On(api.KindTrash, key), ": ", restore))
		}
	}
	return notes
}
