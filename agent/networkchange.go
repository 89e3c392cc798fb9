package agent

import (
	"encoding/json"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// changesFilters reports whether the change of a VM can affect the rules or the address servers of any node.
func changesFilters(c *api.Change) bool {
	var before, after api.VM
	if len(c.Before) > 0 && json.Unmarshal(c.Before, &before) != nil || json.Unmarshal(c.After, &after) != nil {
		return true
	}
	before.Modified = after.Modified
	before.ModifiedAt = after.ModifiedAt
	before.Description = after.Description
	before.CPUs = after.CPUs
	before.MemoryBytes = after.MemoryBytes
	before.Disks = after.Disks
	was, _ := json.Marshal(before) // both were decoded from JSON
	is, _ := json.Marshal(after)
	return (filtered(&before) || filtered(&after)) && !slices.Equal(was, is)
}

// filtered reports whether rules or an address server know of the VM.
func filtered(vm *api.VM) bool {
	return slices.ContainsFunc(vm.NICs, func(n api.NIC) bool {
		return len(n.Addresses)+len(n.Firewalls)+len(n.VLANs) > 0 || n.AntiSpoof != ""
	})
}
