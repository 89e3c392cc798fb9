package backup

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func safeguards(s *service.Survey) {
	coverage := newCoverage(s.Reader, s.View)
	for _, vm := range s.VMs {
		if policies := coverage.policies(vm); len(policies) > 0 {
			addPolicies(s, vm, policies)
			addDisks(s, vm)
		}
	}
	if s.View == s.Plan.Before {
		weakenings(s, coverage)
	}
}

// addPolicies adds one protection, which any policy can give. weakenings compares what they give.
func addPolicies(s *service.Survey, vm *api.VM, policies []*api.BackupPolicy) {
	s.Add(service.Safeguard{Type: api.RiskBackups, Kind: api.KindVM, Object: &vm.Meta, Condition: api.EventBackupsEnded,
		Loss: func(after *fsm.View) string {
			var names []string
			for _, p := range policies {
				if s.Reader.Sees(api.KindBackupPolicy, api.Key(p.Tenant, p.Name)) {
					names = append(names, p.Name)
				}
			}
			source := "one of its policies"
			if len(names) > 0 {
				source = "policy " + service.FirstOf(names)
			}
			text := "vm " + service.ShortKey(&vm.Meta) + " is no longer backed up by " + source
			if is := service.VMIn(after, vm); is != nil && !fsm.HasBackupPolicy(after, is) {
				text += ", and no other policy covers it"
			}
			return text
		}})
	for _, p := range policies { // no risk of its own, but the policy may be left without VMs
		s.Add(service.Safeguard{Type: api.RiskBackups, Kind: api.KindVM, Object: &vm.Meta, Part: "policy/" + p.ID,
			Loss: func(*fsm.View) string { return "" }})
	}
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
