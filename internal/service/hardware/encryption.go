package hardware

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

type vmInput struct {
	Name   string `path:"name" maxLength:"63" doc:"name of the VM"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the VM; default: default"`
}

func showEncryption(r service.Request, in *vmInput) error {
	view := r.ReadAvailable()
	key := api.Key(r.Tenant(), in.Name)
	vm := fsm.VMs.Get(view, key)
	if vm == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindVM, key)
	}
	return r.Answer(inventory.New(view, r.Now()).Encryption(vm, ""))
}

// safeguards names the data that a plan exposes: any part of a fully encrypted VM, or a part of another VM that was encrypted.
func safeguards(s *service.Survey) {
	if s.View != s.Plan.Before || !usesEncryption(s.View) {
		return
	}
	before := inventory.New(s.View, s.Reader.Now())
	after := inventory.New(s.Outcome, s.Reader.Now())
	targets := s.Plan.Targets()
	vms := slices.Clone(s.VMs)
	for key := range targets { // those of a drain or a rebalancing have no changed row
		if vm := fsm.VMs.Get(s.View, key); vm != nil && !slices.Contains(s.VMs, vm) {
			vms = append(vms, vm)
		}
	}
	slices.SortFunc(vms[len(s.VMs):], func(a, b *api.VM) int { return cmp.Compare(a.Created, b.Created) })
	for _, was := range vms {
		is := service.VMIn(s.Outcome, was)
		if is == nil {
			continue
		}
		exposed := exposedParts(before.Encryption(was, ""), after.Encryption(is, targets[api.Key(is.Tenant, is.Name)]))
		if len(exposed) > 0 {
			s.Weaken(api.RiskEncryption, api.KindVM, &was.Meta, "encryption at rest ends for "+service.FirstOf(exposed))
		}
	}
}

func exposedParts(was, is api.VMEncryption) (texts []string) {
	for _, part := range is.Parts {
		var earlier []string
		for _, old := range was.Parts {
			if old.Name == part.Name {
				earlier = append(earlier, old.State)
			}
		}
		protected := inventory.Encrypted(was.State) || inventory.Encrypted(api.WeakestEncryption(earlier...))
		if protected && !inventory.Encrypted(part.State) {
			texts = append(texts, inventory.DescribePart(part))
		}
	}
	return texts
}

// usesEncryption spares the plans of other clusters the comparison.
func usesEncryption(view *fsm.View) bool {
	for pool := range fsm.Pools.All(view) {
		if pool.DeclaredEncrypted {
			return true
		}
	}
	for node := range fsm.Nodes.All(view) {
		encrypted := func(s api.PoolStatus) bool { return s.Encryption == api.EncryptionVerified }
		if node.Encryption.DataDirectory == api.EncryptionVerified || slices.ContainsFunc(node.Pools, encrypted) {
			return true
		}
	}
	return false
}

// adviseUnlocking replaces the advice to repair a locked pool, or to recover its VMs from older copies.
func adviseUnlocking(view *fsm.View, c *service.Condition) {
	var pool, node string
	switch c.Code {
	case api.EventPoolUnavailable:
		locked := func(s api.PoolStatus) bool { return s.Pool == c.Name && s.Locked }
		if n := fsm.Nodes.Get(view, c.Labels["node"]); n != nil && slices.ContainsFunc(n.Pools, locked) {
			pool, node = c.Name, n.Name
		}
	case api.EventVMDown:
		if vm := fsm.VMs.Get(view, c.Key()); vm != nil {
			pool, node = inventory.LockedDisk(view, vm)
		}
		if pool != "" {
			c.Because(api.KindPool, pool)
		}
	}
	if pool != "" {
		manual := "Unlock pool " + pool + " on " + node + ": start its Tang server, or enter its passphrase on that node. " +
			"Do not format or replace its disks, and do not restore its VMs."
		c.Instead(service.Advice{Manual: manual, Command: cmdline.New("pool show %s", pool), Inspects: true})
	}
}
