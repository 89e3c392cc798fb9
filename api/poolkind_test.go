package api_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func cephPool() api.Pool {
	return api.Pool{Meta: api.Meta{Name: "ceph"}, Driver: api.PoolRBD, RBD: &api.RBDPool{Monitors: []string{"10.0.0.1", "mon-b.example:6789", "[fd00::1]:3300", "fd00::2"},
		CephPool: "vms", Namespace: "prod", User: "debvisor", Keyring: "/etc/ceph/key"}}
}

func TestPoolsSayWhichFieldOfTheirDriverIsWrong(t *testing.T) {
	good := cephPool()
	if err := good.Validate(); err != nil {
		t.Fatal(err)
	}
	thin := api.Pool{Meta: api.Meta{Name: "thin"}, Driver: api.PoolLVMThin, LVM: &api.LVMPool{VolumeGroup: "vg0", ThinPool: "thin-1"}}
	if err := thin.Validate(); err != nil {
		t.Fatal(err)
	}
	san := api.Pool{Meta: api.Meta{Name: "san"}, Driver: api.PoolDir, Path: "/srv/san", Shared: true, Device: "/dev/disk/by-id/wwn-0x6001"}
	if err := san.Validate(); err != nil {
		t.Fatal(err)
	}
	for want, edit := range map[string]func(p *api.Pool){
		"driver": func(p *api.Pool) { p.Driver = "btrfs" },
		"rbd":    func(p *api.Pool) { p.RBD = nil },
		"rbd ":   func(p *api.Pool) { p.Driver = api.PoolDir },
		"lvm":    func(p *api.Pool) { p.LVM = &api.LVMPool{VolumeGroup: "v", ThinPool: "t"} },
		"lvm ":   func(p *api.Pool) { p.Driver, p.RBD = api.PoolLVMThin, nil },
		"lvm.volume_group": func(p *api.Pool) {
			p.Driver, p.RBD, p.LVM = api.PoolLVMThin, nil, &api.LVMPool{VolumeGroup: "-y", ThinPool: "t"}
		},
		"lvm.thin_pool": func(p *api.Pool) {
			p.Driver, p.RBD, p.LVM = api.PoolLVMThin, nil, &api.LVMPool{VolumeGroup: "v", ThinPool: "../t"}
		},
		"shared": func(p *api.Pool) {
			p.Driver, p.RBD, p.LVM, p.Shared = api.PoolLVMThin, nil, &api.LVMPool{VolumeGroup: "v", ThinPool: "t"}, true
		},
		"device": func(p *api.Pool) { p.Device = "/dev/mapper/san" },
		"device ": func(p *api.Pool) {
			*p = api.Pool{Meta: p.Meta, Driver: api.PoolDir, Path: "/srv/san", Shared: true, Device: "/dev/sdb"}
		},
		"device  ": func(p *api.Pool) {
			*p = api.Pool{Meta: p.Meta, Driver: api.PoolDir, Path: "/srv/san", Device: "/dev/mapper/san"}
		},
		"path":            func(p *api.Pool) { p.Path = "/srv/x" },
		"rbd.monitors":    func(p *api.Pool) { p.RBD.Monitors = nil },
		"rbd.monitors[0]": func(p *api.Pool) { p.RBD.Monitors[0] = "a,b" },
		"rbd.monitors[1]": func(p *api.Pool) { p.RBD.Monitors[1] = "host:0" },
		"rbd.monitors[2]": func(p *api.Pool) { p.RBD.Monitors[2] = "-x" },
		"rbd.monitors[3]": func(p *api.Pool) { p.RBD.Monitors[3] = "a\nkeyring = /etc/shadow" },
		"rbd.ceph_pool":   func(p *api.Pool) { p.RBD.CephPool = "vms/ns" },
		"rbd.namespace":   func(p *api.Pool) { p.RBD.Namespace = "a@b" },
		"rbd.user":        func(p *api.Pool) { p.RBD.User = "client.admin" },
		"rbd.keyring":     func(p *api.Pool) { p.RBD.Keyring = "AQBz2mFn0000ABAAjz9l0kT2zKjJ5nW0Wm0Q==" },
		"rbd.keyring ":    func(p *api.Pool) { p.RBD.User = "" },
		"rbd.keyring  ":   func(p *api.Pool) { p.RBD.Keyring = "/etc/a\nb" },
	} {
		p := cephPool()
		edit(&p)
		err := p.Validate()
		if field := strings.TrimSpace(want); err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("%q: got %v, want an error about %s", want, err, field)
		}
	}
}

func TestPoolsOfCephAreSeenByAllAndHaveAPlace(t *testing.T) {
	p := cephPool()
	if !p.SeenByAll() || p.Files() || p.Place() != "vms/prod" || p.RBD.KeyringPath() != "/etc/ceph/key" {
		t.Errorf("%t %t %q %q", p.SeenByAll(), p.Files(), p.Place(), p.RBD.KeyringPath())
	}
	p.RBD.Keyring = ""
	for monitor, want := range map[string]string{"10.0.0.1": "10.0.0.1:3300", "h:6789": "h:6789", "fd00::2": "[fd00::2]:3300", "[fd00::2]": "[fd00::2]:3300"} {
		if got := api.MonitorAddress(monitor); got != want {
			t.Errorf("%s is reached at %s, want %s", monitor, got, want)
		}
	}
	if got := p.RBD.KeyringPath(); got != "/etc/ceph/ceph.client.debvisor.keyring" {
		t.Errorf("the keyring is %s", got)
	}
}

func zfsPool(dataset string) *api.Pool {
	return &api.Pool{Meta: api.Meta{Name: "tank"}, Driver: api.PoolZFS, ZFS: &api.ZFSPool{Dataset: dataset}}
}

func TestAZFSPoolNamesOneDataset(t *testing.T) {
	longest := strings.Repeat("a", api.DatasetLengthMax)
	for _, name := range []string{"tank", "rpool/data/vm_1.a:b-c", longest} {
		if err := zfsPool(name).Validate(); err != nil {
			t.Errorf("%q: %v", name, err)
		}
	}
	for _, name := range []string{"", "-r", "/tank", "tank/", "tank//a", "tank/..", "tank@a", "tank#a", "a b", "a,b", "a\n", longest + "a"} {
		if err := zfsPool(name).Validate(); err == nil || !strings.Contains(err.Error(), "zfs.dataset") {
			t.Errorf("%q: got %v, want an error about zfs.dataset", name, err)
		}
	}
	for why, edit := range map[string]func(*api.Pool){
		"no block":       func(p *api.Pool) { p.ZFS = nil },
		"another driver": func(p *api.Pool) { p.Driver = api.PoolDir },
		"shared":         func(p *api.Pool) { p.Shared = true },
	} {
		p := zfsPool("tank")
		if edit(p); p.Validate() == nil {
			t.Errorf("%s: accepted", why)
		}
	}
	if p := zfsPool("tank/a"); !p.Meets(zfsPool("tank")) || !p.Meets(zfsPool("tank/a/b")) || p.Meets(zfsPool("tank/ab")) {
		t.Error("datasets must overlap only if one contains the other")
	}
	if version, _ := zfsPool("tank").NeedsVersion(); version != 2 {
		t.Errorf("needs cluster version %d, want 2", version)
	}
}
