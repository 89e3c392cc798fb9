// Package netmount reads how a network or cluster file system is mounted. It asks only the kernel, which answers while a server is down.
package netmount

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/debvisor/debvisor/internal/lib/mounttable"
	"github.com/debvisor/debvisor/internal/service/share/lib/nfs4"
)

const (
	slowServer = "a slow server causes I/O errors"
	twoWriters = "two nodes could write to one file"
)

// unsafeOptions are spelled as the kernel shows them.
var unsafeOptions = map[string]string{
	"soft":             slowServer,
	"softerr":          slowServer,
	"nocto":            "a node could read outdated data",
	"nolock":           twoWriters,
	"local_lock=all":   twoWriters,
	"local_lock=posix": twoWriters,
	"local_lock=flock": twoWriters,
	"nobrl":            twoWriters,
	"localflocks":      twoWriters,
}

// Mount is an entry of the mount table.
type Mount struct {
	mounttable.Entry
	Root fs.FS // the host's root directory
}

// Of returns the mount that holds a clean path without symbolic links.
func Of(root fs.FS, path string) (Mount, error) {
	table, err := mounttable.Read(root)
	return Mount{Entry: table.Of(path), Root: root}, err
}

// NFS reports whether it is any version of NFS.
func (m Mount) NFS() bool { return m.Type == "nfs" || m.Type == "nfs4" }

func (m Mount) option(name string) string {
	for _, option := range m.Options {
		if value, found := strings.CutPrefix(option, name+"="); found {
			return value
		}
	}
	return ""
}

func (m Mount) setting(file string) string {
	text, _ := fs.ReadFile(m.Root, file) // a missing file is an empty setting
	return strings.TrimSpace(string(text))
}

// UnsafeOption returns the first option that can corrupt data, and its effect; empty: there is none.
func (m Mount) UnsafeOption() (option, effect string) {
	for _, option := range m.Options {
		smbDefault := option == "soft" && !m.NFS()
		if unsafeOptions[option] != "" && !smbDefault {
			return option, unsafeOptions[option]
		}
	}
	return "", ""
}

// UnsafeForStores says why backups are not safe on the mount; empty: they are.
func (m Mount) UnsafeForStores() string {
	if option, effect := m.UnsafeOption(); option != "" {
		return fmt.Sprintf("%s is mounted with the option %s, so %s", m.Point, option, effect)
	}
	return ""
}

// UnsafeForPools says why the disks of VMs are not safe on the mount; empty: they are.
func (m Mount) UnsafeForPools() string {
	switch problem := m.UnsafeForStores(); {
	case problem != "" || !m.NFS():
		return problem
	case !strings.HasPrefix(m.option("vers"), "4"):
		return fmt.Sprintf("%s is mounted with NFS %s, whose locks neither protect a disk reliably nor expire", m.Point, m.option("vers"))
	case m.setting("sys/module/nfs/parameters/recover_lost_locks") == "Y":
		return "the kernel parameter nfs.recover_lost_locks is set, so " + twoWriters
	}
	return ""
}

// LockTimeout is the lease of an NFS 4 server, after which it releases the locks of a silent client; 0: unknown.
func (m Mount) LockTimeout() time.Duration {
	here := false
	var lease time.Duration
	for line := range strings.Lines(m.setting("proc/self/mountstats")) {
		if strings.HasPrefix(line, "device ") {
			_, rest, _ := strings.Cut(line, " mounted on ")
			point, _, _ := strings.Cut(rest, " ")
			here = mounttable.Unescape(point) == m.Point
		}
		if _, rest, found := strings.Cut(line, ",lease_time="); found && here { // the last mount at a place hides the others
			number, _, _ := strings.Cut(rest, ",")
			seconds, _ := strconv.ParseUint(strings.TrimSpace(number), 10, 31)
			lease = time.Duration(seconds) * time.Second
		}
	}
	return lease
}

// Server returns the server of a mount on which one node can end the state of another, or else says why that is impossible.
func (m Mount) Server() (nfs4.Server, error) {
	minor := map[string]uint32{"4.1": 1, "4.2": 2}[m.option("vers")]
	switch {
	case !m.NFS():
		return nfs4.Server{}, errors.New("the pool is not on NFS")
	case minor == 0:
		return nfs4.Server{}, fmt.Errorf("the mount uses NFS %s instead of 4.1 or 4.2", m.option("vers"))
	case strings.HasPrefix(m.option("sec"), "krb5"):
		return nfs4.Server{}, errors.New("the mount uses Kerberos")
	case cmp.Or(m.option("xprtsec"), "none") != "none":
		return nfs4.Server{}, errors.New("the mount uses TLS")
	case !strings.HasPrefix(m.option("proto"), "tcp") || m.option("addr") == "":
		return nfs4.Server{}, errors.New("the mount does not use TCP")
	}
	port := m.option("port")
	if port == "" || port == "0" {
		port = "2049"
	}
	return nfs4.Server{Address: net.JoinHostPort(m.option("addr"), port), Minor: minor}, nil
}

// Client returns the identifier that Linux presents to the server (nfs4_init_uniform_client_string). The kernel does not show it, and
// keeps the one from its first mount, so the server has to confirm it.
func (m Mount) Client() string {
	unique := m.setting("sys/fs/nfs/net/nfs_client/identifier")
	if unique == "" || unique == "(null)" {
		unique = m.setting("sys/module/nfs/parameters/nfs4_unique_id")
	}
	name := m.setting("proc/sys/kernel/hostname")
	if unique != "" {
		name = unique + "/" + name
	}
	return "Linux NFSv" + m.option("vers") + " " + name
}
