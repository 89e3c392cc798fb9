package netmount_test

import (
	"testing"
	"testing/fstest"
	"time"

	"github.com/debvisor/debvisor/internal/service/share/lib/netmount"
	"github.com/debvisor/debvisor/internal/service/share/lib/nfs4"
)

const stats = `device nas:/other mounted on /srv/other with fstype nfs4 statvers=1.1
	nfsv4:	bm0=0xfdffbfff,acl=0x3,sessions,pnfs=not configured,lease_time=30,lease_expired=0
device nas:/vms mounted on /srv/my\040vms with fstype nfs4 statvers=1.1
	nfsv4:	bm0=0xfdffbfff,acl=0x3,sessions,pnfs=not configured,lease_time=90,lease_expired=0
device tmpfs mounted on /run with fstype tmpfs
`

func mounted(t *testing.T, kind, options string, files map[string]string) netmount.Mount {
	t.Helper()
	root := fstest.MapFS{
		"proc/self/mountinfo":      {Data: []byte("1 1 0:1 / / rw - ext4 a rw\n2 1 0:2 / /srv/my\\040vms rw - " + kind + " b " + options)},
		"proc/sys/kernel/hostname": {Data: []byte("node1\n")},
	}
	for name, text := range files {
		root[name] = &fstest.MapFile{Data: []byte(text)}
	}
	m, err := netmount.Of(root, "/srv/my vms/pool")
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestMountsAreJudgedByTheirOptions(t *testing.T) {
	t.Parallel()
	const tcp = ",proto=tcp,addr=192.0.2.1"
	for _, c := range []struct {
		kind, options          string
		pool, store, revocable bool
	}{
		{"nfs4", "vers=4.2,hard,sec=sys,local_lock=none" + tcp, true, true, true},
		{"nfs4", "vers=4.1,hard,xprtsec=none" + tcp, true, true, true},
		{"nfs4", "vers=4.0,hard" + tcp, true, true, false},
		{"nfs4", "vers=4.2,sec=krb5p" + tcp, true, true, false},
		{"nfs4", "vers=4.2,xprtsec=tls" + tcp, true, true, false},
		{"nfs4", "vers=4.2,proto=rdma,addr=192.0.2.1", true, true, false},
		{"nfs4", "vers=4.2,soft" + tcp, false, false, true},
		{"nfs4", "vers=4.2,local_lock=posix" + tcp, false, false, true},
		{"nfs", "vers=3,hard" + tcp, false, true, false},
		{"nfs", "vers=3,hard,nolock" + tcp, false, false, false},
		{"cifs", "vers=3.1.1,soft", true, true, false},
		{"cifs", "vers=3.1.1,soft,nobrl", false, false, false},
		{"gfs2", "rw", true, true, false},
	} {
		m := mounted(t, c.kind, c.options, nil)
		_, err := m.Server()
		if !m.Shared() || (m.UnsafeForPools() == "") != c.pool || (m.UnsafeForStores() == "") != c.store || (err == nil) != c.revocable {
			t.Errorf("%s %s: pools %q, stores %q, server %v", c.kind, c.options, m.UnsafeForPools(), m.UnsafeForStores(), err)
		}
	}
	if mounted(t, "nfs4", "vers=4.2", map[string]string{"sys/module/nfs/parameters/recover_lost_locks": "Y\n"}).UnsafeForPools() == "" {
		t.Error("recover_lost_locks counts as safe")
	}
}

func TestTheLeaseAndTheServerComeFromTheMount(t *testing.T) {
	t.Parallel()
	m := mounted(t, "nfs4", "vers=4.1,proto=tcp6,port=0,addr=2001:db8::1", map[string]string{"proc/self/mountstats": stats})
	server, err := m.Server()
	if err != nil || server != (nfs4.Server{Address: "[2001:db8::1]:2049", Minor: 1}) || m.LockTimeout() != 90*time.Second {
		t.Errorf("got %+v, %v and a lease of %v", server, err, m.LockTimeout())
	}
	if lease := mounted(t, "ceph", "rw", nil).LockTimeout(); lease != 0 {
		t.Errorf("CephFS has a lease of %v", lease)
	}
}

func TestTheClientIdentifierFollowsTheKernelsSettings(t *testing.T) {
	t.Parallel()
	const (
		namespace = "sys/fs/nfs/net/nfs_client/identifier"
		module    = "sys/module/nfs/parameters/nfs4_unique_id"
	)
	for want, files := range map[string]map[string]string{
		"Linux NFSv4.2 node1":   {namespace: "(null)\n", module: "\n"},
		"Linux NFSv4.2 m/node1": {namespace: "(null)\n", module: "m\n"},
		"Linux NFSv4.2 n/node1": {namespace: "n\n", module: "m\n"},
	} {
		if got := mounted(t, "nfs4", "vers=4.2", files).Client(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
