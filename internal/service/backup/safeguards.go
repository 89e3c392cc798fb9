package backup

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func safeguards(s *service.Survey) {
	policies := fsm.NewPolicyIndex(s.View)
	permissions := map[*api.BackupPolicy]Permissions{}
	for _, vm := range s.VMs {
		covered := false
		for _, p := range policies.Covering(fsm.Selectable(s.View, vm)) {
			if _, known := permissions[p]; !known {
				permissions[p] = PermissionsOf(s.Reader, s.View, p)
			}
			if permissions[p].BackUp(vm) {
				covered = true
				addPolicy(s, vm, p)
			}
		}
		if covered {
			addDisks(s, vm)
		}
	}
}

func addPolicy(s *service.Survey, vm *api.VM, p *api.BackupPolicy) {
	s.Add(service.Safeguard{Type: api.RiskBackups, Kind: api.KindVM, Object: &vm.Meta, Provider: p.ID, Condition: api.EventBackupsEnded,
		Loss: func(after *fsm.View) string {
			source := "one of its policies"
			if s.Reader.Sees(api.KindBackupPolicy, api.Key(p.Tenant, p.Name)) {
				source = "policy " + p.Name
			}
			text := "vm " + service.ShortKey(&vm.Meta) + " is no longer backed up by " + source
			if is := service.VMIn(after, vm); is != nil && !fsm.HasBackupPolicy(after, is) {
				text += ", and no other policy covers it"
			}
			return text
		}})
	if p.CopyTo == "" {
		return
	}
	s.Add(service.Safeguard{Type: api.RiskBackups, Kind: api.KindVM, Object: &vm.Meta, Part: "copy", Loss: func(after *fsm.View) string {
		if is := service.VMIn(after, vm); is == nil || !fsm.HasBackupPolicy(after, is) {
			return "" // the end of its backups says so
		}
		return "vm " + service.ShortKey(&vm.Meta) + " no longer has its backups copied to a second store"
	}})
}

func addDisks(s *service.Survey, vm *api.VM) {
	for _, d := range vm.Disks {
		volume := fsm.Volumes.Get(s.View, api.Key(vm.Tenant, d.Volume))
		if d.ExcludeFromBackup || volume == nil {
			continue
		}
		s.Add(service.Safeguard{Type: api.RiskBackups, Kind: api.KindVM, Object: &vm.Meta, Part: "disk/" + d.Name, Item: d.Name,
			Loss: func(after *fsm.View) string {
				is := service.VMIn(after, vm)
				if is == nil || !fsm.HasBackupPolicy(after, is) || !leftUnprotected(after, volume.ID) {
					return ""
				}
				return "vm " + service.ShortKey(&vm.Meta) + " gets no more backups of these disks: " + service.Items
			}})
	}
}

// leftUnprotected reports whether no policy backs up a volume, under any name.
func leftUnprotected(view *fsm.View, id string) bool {
	for v := range fsm.Volumes.By(view, "id_of", id) {
		included := func(d api.Disk) bool { return d.Volume == v.Name && !d.ExcludeFromBackup }
		for vm := range fsm.VMs.By(view, "volume", api.Key(v.Tenant, v.Name)) {
			if slices.ContainsFunc(vm.Disks, included) && fsm.HasBackupPolicy(view, vm) {
				return false
			}
		}
	}
	return true
}
