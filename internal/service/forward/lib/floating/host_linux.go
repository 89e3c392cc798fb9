package floating

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
)

const dumpTriesMax = 5

// Within runs f in the network namespace at path; empty: in that of the process. The rest of this package works in the namespace
// of its caller.
func Within(path string, f func() error) error {
	if path == "" {
		return f()
	}
	namespace, err := netns.GetFromPath(path)
	if err != nil {
		return fmt.Errorf("open network namespace: %w", err)
	}
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with this goroutine
		if err := netns.Set(namespace); err != nil {
			done <- fmt.Errorf("enter network namespace: %w", err)
			return
		}
		done <- f()
	}()
	err = <-done
	return errors.Join(err, namespace.Close())
}

// dump repeats a listing that a concurrent change has interrupted.
func dump[T any](list func(netlink.Link, int) ([]T, error)) (all []T, err error) {
	for range dumpTriesMax {
		all, err = list(nil, netlink.FAMILY_ALL)
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return all, err
}

func addressOf(ip net.IP) netip.Addr {
	address, _ := netip.AddrFromSlice(ip)
	return address.Unmap()
}

func prefixOf(a *netlink.Addr) netip.Prefix {
	bits, _ := a.Mask.Size()
	return netip.PrefixFrom(addressOf(a.IP), bits)
}

// host is the addresses of a host at one moment.
type host struct {
	own      []netlink.Addr
	floating map[netip.Addr]*netlink.Addr
	gateways []netip.Addr

	announcer announcer
}

func readHost() (*host, error) {
	addresses, err := dump(netlink.AddrList)
	if err != nil {
		return nil, fmt.Errorf("list addresses: %w", err)
	}
	routes, err := dump(netlink.RouteList)
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}
	h := &host{floating: map[netip.Addr]*netlink.Addr{}}
	for i := range addresses {
		if a := &addresses[i]; prefixOf(a).IsSingleIP() && a.Flags&unix.IFA_F_DEPRECATED != 0 {
			h.floating[addressOf(a.IP)] = a
		} else {
			h.own = append(h.own, *a)
		}
	}
	for i := range routes {
		h.gateways = append(h.gateways, addressOf(routes[i].Gw))
	}
	return h, nil
}

func (h *host) has(address netip.Addr) bool {
	return h.floating[address] != nil || slices.ContainsFunc(h.own, func(a netlink.Addr) bool { return addressOf(a.IP) == address })
}

func (h *host) checkUnused(address netip.Addr) error {
	if slices.Contains(h.gateways, address) {
		return api.Errorf(api.CodeConflict, "%s is a gateway of the host", address)
	}
	for i := range h.own {
		subnet := prefixOf(&h.own[i])
		if subnet.Addr() == address {
			return api.Errorf(api.CodeConflict, "%s is an address of the host", address)
		}
		if subnet.Contains(address) && (!subnet.Contains(address.Prev()) || address.Is4() && !subnet.Contains(address.Next())) {
			return api.Errorf(api.CodeConflict, "%s is the network or broadcast address of %s", address, subnet.Masked())
		}
	}
	return nil
}

// uplink returns the interface with the smallest subnet that contains an unused address.
func (h *host) uplink(address netip.Addr) (netlink.Link, error) {
	if err := h.checkUnused(address); err != nil {
		return nil, err
	}
	var best *netlink.Addr
	for i := range h.own {
		if a := &h.own[i]; prefixOf(a).Contains(address) && (best == nil || prefixOf(a).Bits() > prefixOf(best).Bits()) {
			best = a
		}
	}
	if best == nil {
		return nil, fmt.Errorf("no interface of the host is in the subnet of %s", address)
	}
	return netlink.LinkByIndex(best.LinkIndex)
}

// CheckAddress returns why the host cannot hold an address. The code is api.CodeConflict if the host uses it.
func CheckAddress(address netip.Addr) error {
	h, err := readHost()
	if err != nil {
		return err
	}
	_, err = h.uplink(address)
	return err
}

// CheckPorts returns an error with api.CodeConflict if a program on the host listens on one of the ports.
func CheckPorts(ports []api.PortMapping) error {
	used, err := listeningPorts()
	if err != nil {
		return err
	}
	return checkPorts(ports, used)
}

func checkPorts(ports, used []api.PortMapping) error {
	for _, m := range used {
		if slices.ContainsFunc(ports, m.Overlaps) {
			return api.Errorf(api.CodeConflict, "a program on the host listens on %s", m)
		}
	}
	return nil
}

// listeningPorts lists the sockets without a remote port; see proc_net(5).
func listeningPorts() (used []api.PortMapping, _ error) {
	for _, name := range []string{"tcp", "tcp6", "udp", "udp6"} {
		table, err := os.ReadFile("/proc/thread-self/net/" + name) // #nosec G304 -- fixed names
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("list sockets: %w", err)
		}
		for line := range strings.Lines(string(table)) {
			fields := strings.Fields(line)
			if len(fields) < 3 || !strings.HasSuffix(fields[2], ":0000") {
				continue
			}
			_, local, _ := strings.Cut(fields[1], ":")
			if port, err := strconv.ParseUint(local, 16, 16); err == nil {
				used = append(used, api.PortMapping{Protocol: strings.TrimSuffix(name, "6"), First: int(port), Last: int(port)})
			}
		}
	}
	return used, nil
}

// enableRouting lets a node without NAT guests relay to addresses of that IP version.
func enableRouting(to netip.Addr) error {
	if to.Is4() {
		return replaceSetting("/proc/sys/net/ipv4/ip_forward", "0", "1")
	}
	const forwarding = "/proc/sys/net/ipv6/conf/all/forwarding"
	if value, err := os.ReadFile(forwarding); err != nil || string(value) != "0\n" {
		return err
	}
	// With accept_ra at 1, a router loses the routes that it has from advertisements.
	links, err := net.Interfaces()
	if err != nil {
		return err
	}
	for _, link := range links {
		err := replaceSetting(filepath.Join("/proc/sys/net/ipv6/conf", link.Name, "accept_ra"), "1", "2")
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return replaceSetting(forwarding, "0", "1")
}

func replaceSetting(path, from, to string) error {
	value, err := os.ReadFile(path) // #nosec G304 -- below /proc/sys/net
	if err != nil || strings.TrimSpace(string(value)) != from {
		return err
	}
	return os.WriteFile(path, []byte(to), 0o600)
}
