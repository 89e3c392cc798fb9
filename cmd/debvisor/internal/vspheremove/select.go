package vspheremove

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/client/vsphere"
)

// Matches reports whether a pattern matches the last parts of a VM's path. A leading slash anchors it at the root, and a final slash
// makes it a folder with everything below.
func Matches(pattern, vm string) bool {
	if folder, isFolder := strings.CutSuffix(pattern, "/"); isFolder {
		at := strings.LastIndex(vm, "/")
		return at >= 0 && (Matches(folder, vm[:at]) || Matches(pattern, vm[:at]))
	}
	parts := strings.Split(vm, "/")
	tail := strings.Join(parts[max(0, len(parts)-1-strings.Count(pattern, "/")):], "/")
	literalBrackets := strings.NewReplacer(`\`, `\\`, "[", `\[`).Replace(pattern) // names such as "web [old]" are common
	matched, err := path.Match(literalBrackets, tail)
	return err == nil && matched
}

func selectVMs(paths map[string]string, patterns []string) ([]*VM, error) {
	all := slices.Collect(maps.Values(paths))
	matchesAny := func(pattern string) bool {
		return slices.ContainsFunc(all, func(vm string) bool { return Matches(pattern, vm) })
	}
	for _, pattern := range patterns {
		if matchesAny(pattern) {
			continue
		}
		none := api.Errorf(api.CodeNotFound, "no VM in vSphere matches %.200q", pattern)
		if pattern != "" && matchesAny(pattern+"/") {
			return nil, none.Do("to select that folder, write %q", pattern+"/")
		}
		return nil, none.Do("see their paths: debvisor vsphere list")
	}
	vms := []*VM{}
	for ref, vm := range paths {
		if len(patterns) == 0 || slices.ContainsFunc(patterns, func(pattern string) bool { return Matches(pattern, vm) }) {
			vms = append(vms, &VM{State: Ready, Source: vsphere.VM{Ref: ref, Path: vm, Name: path.Base(vm)}})
		}
	}
	slices.SortFunc(vms, func(a, b *VM) int { return strings.Compare(a.Source.Path, b.Source.Path) })
	return vms, nil
}

// checkMappings refuses a mistyped key, whose VMs would get the mapping for all others.
func (m *Mover) checkMappings(inventory vsphere.Inventory, vms []*VM) error {
	var names []string
	for _, vm := range inventory.Paths {
		names = append(names, vm, path.Base(vm))
	}
	for _, vm := range vms {
		for _, n := range vm.Source.NICs {
			inventory.Networks = append(inventory.Networks, n.Network)
		}
		for _, d := range vm.Source.Disks {
			inventory.Datastores = append(inventory.Datastores, d.Datastore)
		}
	}
	if err := checkKeys("--network", "port group", m.Networks, inventory.Networks); err != nil {
		return err
	}
	if err := checkKeys("--pool", "datastore", m.Pools, inventory.Datastores); err != nil {
		return err
	}
	return checkKeys("--name", "VM", m.Names, names)
}

func checkKeys(flag, kind string, mapping map[string]string, known []string) error {
	for _, key := range slices.Sorted(maps.Keys(mapping)) {
		if key != "" && !slices.Contains(known, key) {
			return api.Invalid(flag, "vSphere has no %s %.200q", kind, key).Do("see the names: debvisor vsphere list")
		}
	}
	return nil
}
