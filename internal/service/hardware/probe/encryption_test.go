package probe_test

import (
	"context"
	"os/exec"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/mounttable"
	"github.com/debvisor/debvisor/internal/service/hardware/probe"
)

const (
	encrypted = api.EncryptionVerified
	plain     = api.EncryptionPlain

	cryptTable = "0 100 crypt aes-xts-plain64 :64:logon:cryptsetup:1-d0 0 8:0 32768\n"
	// vault is LUKS on sda. The disk sdb is plain.
	vault = `sys/class/block/sda/device=->../0
		sys/class/block/sdb/device=->../1
		sys/block/dm-0/dm/name=vault
		sys/class/block/dm-0/dm/name=vault
		sys/class/block/dm-0/dm/uuid=CRYPT-LUKS2-1-vault
		sys/class/block/dm-0/slaves/sda=
		sys/dev/block/253:0=->../../block/dm-0
		sys/dev/block/7:0=->../../block/loop0
`
	thinOnVault = vault + `sys/block/dm-1/dm/name=vg-thin_tdata
		sys/block/dm-2/dm/name=vg-thin_tmeta
		sys/class/block/dm-1/slaves/dm-0=
		sys/class/block/dm-2/slaves/dm-0=
`
)

// answering has programs whose output depends on a word in their arguments.
func answering(tree string, outputs map[string]string) *probe.Host {
	return &probe.Host{Root: files(tree), Run: func(_ context.Context, _ string, args ...string) ([]byte, error) {
		for word, output := range outputs {
			if slices.Contains(args, word) {
				return []byte(output), nil
			}
		}
		return nil, exec.ErrNotFound
	}}
}

func TestEveryPathToADiskMustBeEncrypted(t *testing.T) {
	onVault := probe.Use{Mount: mounttable.Entry{Device: "253:0"}}
	thin := probe.Use{LVM: &api.LVMPool{VolumeGroup: "vg", ThinPool: "thin"}}
	dataset := probe.Use{ZFS: &api.ZFSPool{Dataset: "tank/vms"}}
	for name, c := range map[string]struct {
		tree, table, root, members string
		use                        probe.Use
		want                       string
	}{
		"LUKS":               {tree: vault, table: cryptTable, use: onVault, want: encrypted},
		"null cipher":        {tree: vault, table: "0 100 crypt cipher_null-ecb - 0 8:0 0", use: onVault, want: plain},
		"half converted":     {tree: vault, table: cryptTable + "100 100 linear 8:0 100", use: onVault, want: plain},
		"dm-verity":          {tree: vault, table: "0 100 verity 1 8:0 8:0", use: onVault, want: plain},
		"dmsetup fails":      {tree: vault, use: onVault, want: unknown},
		"loop device":        {tree: vault, use: probe.Use{Mount: mounttable.Entry{Device: "7:0"}}, want: unknown},
		"tmpfs":              {tree: vault, use: probe.Use{Mount: mounttable.Entry{Device: "0:30"}}, want: unknown},
		"LVM on LUKS":        {tree: thinOnVault, table: cryptTable, use: thin, want: encrypted},
		"one plain disk":     {tree: thinOnVault + "sys/class/block/dm-1/slaves/sdb=", table: cryptTable, use: thin, want: plain},
		"inactive thin pool": {tree: vault, table: cryptTable, use: thin, want: unknown},
		"encrypted dataset":  {tree: tank, root: "tank\n", use: dataset, want: encrypted},
		"absent dataset":     {tree: tank, use: dataset, want: unknown},
		"ZFS on LUKS":        {tree: vault + tank, table: cryptTable, root: "-\n", members: "dm-0", use: dataset, want: encrypted},
		"ZFS on a disk":      {tree: vault + tank, table: cryptTable, root: "-\n", members: "sdb", use: dataset, want: plain},
	} {
		host := answering(c.tree, map[string]string{"table": c.table, "encryptionroot": c.root,
			"status": "\nconfig:\n/dev/" + c.members + " ONLINE 0 0 0\n"})
		if got := host.Encryption().Of(t.Context(), c.use); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestAllSwapMustBeEncrypted(t *testing.T) {
	mounts := mounttable.Table{{Point: "/srv/a b", Device: "253:0"}}
	for areas, want := range map[string]string{
		"":                      api.EncryptionNoSwap,
		"/dev/zram0 partition":  api.EncryptionNoSwap,
		"/dev/dm-0 partition":   encrypted,
		`/srv/a\040b/swap file`: encrypted,
		"/dev/dm-0 partition\n/dev/sdb partition": plain,
	} {
		host := answering(vault, map[string]string{"table": cryptTable})
		host.Root.(fstest.MapFS)["proc/swaps"] = &fstest.MapFile{Data: []byte("Filename Type\n" + areas)}
		if got := host.Encryption().Swap(t.Context(), mounts); got != want {
			t.Errorf("%q: got %s, want %s", areas, got, want)
		}
	}
}

func TestADiskIsLockedOnlyIfItIsPresent(t *testing.T) {
	const listed = "etc/crypttab=vault UUID=1 none luks\n"
	for tree, want := range map[string]int{
		listed:                         0,
		listed + "dev/disk/by-uuid/1=": 1,
		listed + "dev/disk/by-uuid/1=\ndev/mapper/vault=": 0,
	} {
		if got := answering(tree, nil).Locked(); len(got) != want {
			t.Errorf("%q: got %q", tree, got)
		}
	}
}

func TestADirectoryBelowAnEmptyMountPointIsUnmounted(t *testing.T) {
	const fstab = "etc/fstab=/dev/mapper/vault /srv/vms ext4 nofail\n"
	empty := answering(fstab+"proc/self/mountinfo=1 0 8:1 / / rw - ext4 /dev/sda1 rw", nil)
	mounted := answering(fstab+"proc/self/mountinfo=2 1 253:0 / /srv/vms rw - ext4 /dev/mapper/vault rw", nil)
	if !empty.Unmounted("/srv/vms") || !empty.Unmounted("/srv/vms/pool") || empty.Unmounted("/srv/vms2") || mounted.Unmounted("/srv/vms") {
		t.Error("only the paths below the empty mount point are unmounted")
	}
}
