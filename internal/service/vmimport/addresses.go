package vmimport

import (
	"net/netip"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

// knownAddressesMax limits the addresses that are tried for one NIC.
const knownAddressesMax = 8

// keepAddresses gives each NIC the addresses that its guest has, where the cluster assigns addresses. A static guest would otherwise be
// cut off by anti-spoofing, or share its address with another VM.
func (s *session) keepAddresses(view *fsm.View) {
	vm := s.plan.VM
	for i, nic := range vm.NICs {
		network := fsm.Networks.Get(view, api.Key(s.tenant, nic.Network))
		known := s.files.Request.Addresses[nic.MAC]
		for _, text := range known[:min(len(known), knownAddressesMax)] {
			address, err := netip.ParseAddr(text)
			if err != nil || !address.IsGlobalUnicast() || network == nil || !assignsFamily(network, address) {
				continue
			}
			if err := s.tryAddress(i, address); err != nil {
				s.plan.Add(plannote.Warning("address_not_kept", "the guest has the address %s, which network %s cannot give it (%s); "+
					"if it is static, change it in the guest", address, network.Name, api.AsError(err).Message).
					On(api.KindVM, api.Key(s.tenant, vm.Name)))
				continue
			}
			s.source.Note(vmsource.Kept, "address of NIC "+nic.MAC, "%s", address)
		}
	}
}

func assignsFamily(network *api.Network, address netip.Addr) bool {
	return slices.ContainsFunc(network.Prefixes(), func(subnet netip.Prefix) bool { return subnet.Addr().Is4() == address.Is4() })
}

// tryAddress adds an address to a NIC of the planned VM, if the cluster would accept it.
func (s *session) tryAddress(nic int, address netip.Addr) error {
	trial := *s.plan.VM
	trial.NICs = slices.Clone(trial.NICs)
	trial.NICs[nic].Addresses = slices.Concat(trial.NICs[nic].Addresses, []string{address.String()})
	if err := s.AdmitNew(&trial); err != nil {
		return err
	}
	put, err := fsm.VMs.Put(&trial)
	if err != nil {
		return err
	}
	if _, _, err := s.planWith(put); err != nil {
		return err
	}
	s.plan.VM.NICs = trial.NICs
	return nil
}
