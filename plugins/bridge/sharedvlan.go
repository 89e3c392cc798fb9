package bridge

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink"

	"github.com/debvisor/debvisor/plugins"
)

// A bridge can have only one device for each VLAN. If the host has its own, e.g. vmbr0.10 for its address, the network's
// device is created on a veth pair whose other end is a port of the bridge:
//
//	carrier - TRUNKp = TRUNKq - TRUNK - the network's bridge

func vethPort(trunk string) string { return trunk + "p" }

func vethPeer(trunk string) string { return trunk + "q" }

// planSharedVLAN replaces the rest of planVLAN if shared is true.
func (n *Network) planSharedVLAN(spec plugins.NetworkSpec, carrier, bridge netlink.Link) (steps []step, shared bool, err error) {
	all, err := n.links()
	if err != nil {
		return nil, false, err
	}
	shared = slices.ContainsFunc(all, func(l netlink.Link) bool {
		vlan, ok := l.(*netlink.Vlan)
		ofHost := ok && vlan.ParentIndex == carrier.Attrs().Index && vlan.VlanId == spec.VLAN && vlan.Name != spec.Trunk
		return ofHost || l.Attrs().Name == vethPort(spec.Trunk)
	})
	if !shared {
		return nil, false, nil
	}
	attached := func(name string, master netlink.Link) bool {
		return slices.ContainsFunc(all, func(l netlink.Link) bool {
			return l.Attrs().Name == name && l.Attrs().MasterIndex == master.Attrs().Index && l.Attrs().Flags&unixUp != 0
		})
	}
	if attached(vethPort(spec.Trunk), carrier) && attached(spec.Trunk, bridge) {
		return nil, true, n.joinVLAN(spec, carrier) // the host may have made the carrier VLAN-aware since
	}
	create := func() error { return n.makeSharedTrunk(spec, carrier, bridge) }
	return []step{{undo{Kind: undoLink, Device: vethPort(spec.Trunk)}, create}}, true, nil
}

func (n *Network) makeSharedTrunk(spec plugins.NetworkSpec, carrier, bridge netlink.Link) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name = vethPort(spec.Trunk)
	attrs.MTU = carrier.Attrs().MTU
	attrs.HardwareAddr = net.HardwareAddr{0xfe, 0xff, 0xff, 0xff, 0xff, 0xff} // a bridge takes the lowest address of its ports
	err := n.handle.LinkAdd(&netlink.Veth{LinkAttrs: attrs, PeerName: vethPeer(spec.Trunk)})
	if err != nil && !errors.Is(err, syscall.EEXIST) {
		return denied("create", attrs.Name, err)
	}
	port, err := n.prepareVeth(attrs.Name)
	if err != nil {
		return err
	}
	peer, err := n.prepareVeth(vethPeer(spec.Trunk))
	if err != nil {
		return err
	}
	if err := n.handle.LinkSetMaster(port, carrier); err != nil {
		return denied("attach", attrs.Name, err)
	}
	if err := n.joinVLAN(spec, carrier); err != nil {
		return err
	}
	return n.makeTrunk(spec, peer, bridge)
}

// prepareVeth marks one end and sets it up. The host must not answer on it for its own addresses.
func (n *Network) prepareVeth(name string) (netlink.Link, error) {
	link, err := n.handle.LinkByName(name)
	if err != nil {
		return nil, fmt.Errorf("look up device %s: %w", name, err)
	}
	if err := n.within(func() error { return writeSetting("ipv6/conf/"+name+"/disable_ipv6", "1") }); err != nil {
		return nil, err
	}
	if err := errors.Join(n.handle.LinkSetAlias(link, n.alias), n.handle.LinkSetARPOff(link)); err != nil {
		return nil, denied("configure", name, err)
	}
	return link, denied2(n.handle.LinkSetUp(link), "bring up", name)
}

func (n *Network) joinVLAN(spec plugins.NetworkSpec, carrier netlink.Link) error {
	port, err := n.find(vethPort(spec.Trunk))
	if err != nil || port == nil || !filtersVLANs(carrier) {
		return err
	}
	err = n.handle.BridgeVlanAdd(port, uint16(spec.VLAN), false, false, false, true)
	return denied2(err, fmt.Sprintf("allow VLAN %d on", spec.VLAN), port.Attrs().Name)
}

// vethsBelow returns the veth pairs of those trunks that have one.
func (n *Network) vethsBelow(trunks, all []netlink.Link) []netlink.Link {
	return slices.DeleteFunc(slices.Clone(all), func(l netlink.Link) bool {
		below := slices.ContainsFunc(trunks, func(trunk netlink.Link) bool { return l.Attrs().Name == vethPort(trunk.Attrs().Name) })
		return !below || l.Attrs().Alias != n.alias
	})
}
