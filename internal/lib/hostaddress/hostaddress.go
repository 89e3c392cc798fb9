// Package hostaddress compares the address that a node advertises with the addresses of its host.
//
// A host behind NAT never has its advertised address, and a host that was renumbered has lost it. To tell them apart, a file in
// the data directory records that the node once advertised an address of its own host.
package hostaddress

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	fileAssigned   = "address-assigned"
	resolveTimeout = 2 * time.Second
	listedMax      = 4 // addresses of the host in a message
)

// State is the relation between an advertised address and the host.
type State string

// The states of an advertised address.
const (
	Assigned   State = "assigned"   // an interface of the host has it
	Loopback   State = "loopback"   // it resolves to a loopback address here, as Debian's own host name does
	Translated State = "translated" // the host never had it, so it is taken to be behind NAT
	Missing    State = "missing"    // the host lacks it, and is not behind NAT
	Unresolved State = "unresolved" // it is a name that cannot be resolved now
)

// Remedy is the advice for an address that is Missing.
const Remedy = "restore that address, or change advertise with: debvisor local set-address NEW-ADDRESS (add --nat behind NAT)"

// Report is the result of a check.
type Report struct {
	State   State  `json:"state"`
	Host    string `json:"host"`             // of the advertised address
	Own     string `json:"own,omitzero"`     // some addresses of the host, as text
	Overlay string `json:"overlay,omitzero"` // the configured overlay address, if the host lacks it
}

// Problem describes an address that the host lacks, without a subject.
func (r Report) Problem() string {
	if r.Own == "" {
		return fmt.Sprintf("does not have its advertised address %s", r.Host)
	}
	return fmt.Sprintf("does not have its advertised address %s, but has %s", r.Host, r.Own)
}

// Check judges an advertised HOST:PORT, and an overlay address that may be empty. It may wait two seconds for DNS.
func Check(ctx context.Context, dataDir, advertised, overlay string) Report {
	host, _, _ := net.SplitHostPort(advertised) // an empty host does not resolve
	report := Report{State: Unresolved, Host: host}
	own, err := ownAddresses()
	if err != nil {
		return report
	}
	isOwn := func(ip netip.Addr) bool { return slices.Contains(own, ip.Unmap().WithZone("")) }
	if ip, err := netip.ParseAddr(overlay); err == nil && !isOwn(ip) {
		report.Overlay = overlay
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	resolved, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return report
	}
	_, neverAssigned := os.Stat(filepath.Join(dataDir, fileAssigned))
	switch {
	case slices.ContainsFunc(resolved, netip.Addr.IsLoopback):
		report.State = Loopback
	case slices.ContainsFunc(resolved, isOwn):
		report.State = Assigned
	case neverAssigned != nil:
		report.State = Translated
		report.Own = listed(own)
	default:
		report.State = Missing
		report.Own = listed(own)
	}
	return report
}

// Record saves whether the node advertises an address of its own host, as opposed to one that NAT translates.
func Record(dataDir string, assigned bool) error {
	name := filepath.Join(dataDir, fileAssigned)
	if assigned {
		return os.WriteFile(name, nil, 0o600)
	}
	if err := os.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func ownAddresses() ([]netip.Addr, error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}
	var own []netip.Addr
	for _, address := range all {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil {
			own = append(own, prefix.Addr().Unmap())
		}
	}
	return own, nil
}

func listed(own []netip.Addr) string {
	var texts []string
	for _, ip := range own {
		if ip.IsGlobalUnicast() && len(texts) < listedMax {
			texts = append(texts, ip.String())
		}
	}
	return strings.Join(texts, ", ")
}
