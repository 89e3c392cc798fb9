package daemon

import (
	"cmp"
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/mounttable"
	"github.com/debvisor/debvisor/internal/service/hardware/probe"
)

const resolveTimeout = time.Second

// uses lists where this node, its pools and its backup stores keep their data.
func (d *Daemon) uses(ctx context.Context) []probe.Use {
	view := d.node.Cluster.State().Read()
	mounts, _ := mounttable.Read(os.DirFS("/")) // without it, components are still checked
	directory := func(kind, name, path string) probe.Use { return d.directory(ctx, mounts, kind, name, path) }
	uses := []probe.Use{directory(api.KindNode, "", "/"), directory(api.KindNode, "", d.node.DataDir)}
	if self := fsm.Nodes.Get(view, d.node.Name); self != nil {
		uses = append(uses, probe.Use{Kind: api.KindNode, Interfaces: interfacesTo(self.Address, self.Network.OverlayAddress)})
	}
	for p := range fsm.Pools.All(view) {
		switch {
		case !p.On(d.node.Name), p.Shared && p.Files() && mounts.Of(p.Path).Point == "/": // not mounted
		case p.Files():
			uses = append(uses, directory(api.KindPool, p.Name, d.poolPath(p)))
		case p.RBD != nil:
			uses = append(uses, probe.Use{Kind: api.KindPool, Name: p.Name, Interfaces: interfacesTo(p.RBD.Monitors...)})
		default:
			uses = append(uses, probe.Use{Kind: api.KindPool, Name: p.Name, LVM: p.LVM, ZFS: p.ZFS, SAN: p.SAN})
		}
	}
	for s := range fsm.BackupStores.All(view) {
		if s.Directory() && !s.ForStandbys() && fsm.BackupStoreStates.Get(view, s.Name).Node == d.node.Name {
			uses = append(uses, directory(api.KindBackupStore, s.Name, s.URL))
		}
	}
	return uses
}

func (d *Daemon) directory(ctx context.Context, mounts mounttable.Table, kind, name, path string) probe.Use {
	target, _ := d.paths.Do(ctx, path, resolveTimeout, func() (string, error) { return filepath.EvalSymlinks(path) })
	use := probe.Use{Kind: kind, Name: name, Mount: mounts.Of(cmp.Or(target, path))}
	for _, option := range use.Mount.Options {
		if server, ok := strings.CutPrefix(option, "addr="); ok { // NFS and SMB
			use.Interfaces = interfacesTo(server)
		}
	}
	return use
}

// interfacesTo asks the routing table about IP addresses, which may have ports. It sends nothing, and skips host names.
func interfacesTo(addresses ...string) (names []string) {
	for _, address := range addresses {
		host, _, _ := net.SplitHostPort(address)
		ip := net.ParseIP(cmp.Or(host, address))
		if ip == nil {
			continue
		}
		// For an address of this host, FIBMatch gives its interface instead of the loopback.
		routes, _ := netlink.RouteGetWithOptions(ip, &netlink.RouteGetOptions{FIBMatch: true})
		for _, route := range routes {
			if link, err := netlink.LinkByIndex(route.LinkIndex); err == nil {
				names = append(names, link.Attrs().Name)
			}
		}
	}
	return names
}
