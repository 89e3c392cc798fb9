package probe_test

import (
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/mounttable"
	"github.com/debvisor/debvisor/internal/service/hardware/probe"
)

// Files of Debian's packages.
const (
	systemd       = "usr/lib/systemd/system-generators/systemd-cryptsetup-generator=\netc/key=\nrun/key=\ndev/urandom=\n"
	clevisSystemd = systemd + "usr/libexec/clevis-luks-askpass=\netc/systemd/system/cryptsetup.target.wants/clevis-luks-askpass.path=\n"
	remoteTarget  = "etc/systemd/system/multi-user.target.wants/remote-cryptsetup.target=\n"
	tss           = "usr/lib/x86_64-linux-gnu/libtss2-esys.so.0=\nusr/lib/x86_64-linux-gnu/libtss2-rc.so.0=\n"

	initramfs       = clevisSystemd + tss + "usr/sbin/update-initramfs=\nusr/share/initramfs-tools/hooks/cryptroot=\n"
	clevisInitramfs = initramfs + "usr/share/initramfs-tools/hooks/clevis=\n"
	keyPattern      = "etc/cryptsetup-initramfs/conf-hook=KEYFILE_PATTERN=\"/etc/k*\"\n"
	swapOnVault     = "proc/swaps=/dev/dm-0 partition\n"
	dracut          = clevisSystemd + tss + "usr/bin/dracut=\n"

	derived = "/lib/cryptsetup/scripts/decrypt_derived"

	clevis = `{"type":"clevis","keyslots":["1"]}`
	tpm    = `{"type":"systemd-tpm2","keyslots":["1"]}`
)

func TestADiskUnlocksItselfOnlyIfItsBootPathDoesThat(t *testing.T) {
	for name, c := range map[string]struct {
		entry, token, tree, mount string
		automatic                 bool
	}{
		"passphrase":            {entry: "", tree: clevisSystemd},
		"key file":              {entry: "/etc/key", tree: systemd, automatic: true},
		"default key file":      {entry: "-", tree: systemd + "etc/cryptsetup-keys.d/vault.key=", automatic: true},
		"missing key file":      {entry: "/etc/gone", tree: systemd},
		"key file in memory":    {entry: "/run/key", tree: systemd},
		"key for a FIDO2 token": {entry: "/etc/key fido2-device=auto", tree: systemd},
		"no systemd-cryptsetup": {entry: "/etc/key", tree: "etc/key="},

		"the guide's TPM":       {entry: "none luks,discard,nofail", token: clevis, tree: clevisSystemd, automatic: true},
		"the guide's Tang":      {entry: "none nofail,_netdev", token: clevis, tree: clevisSystemd + remoteTarget, automatic: true},
		"the guide's swap":      {entry: "/dev/urandom plain,swap", tree: initramfs + swapOnVault, automatic: true},
		"the guide's root":      {entry: "none luks,x-initrd.attach", token: clevis, tree: clevisInitramfs, mount: "/", automatic: true},
		"Tang without a target": {entry: "none _netdev", token: clevis, tree: clevisSystemd},
		"no clevis-systemd":     {entry: "none", token: clevis, tree: systemd},
		"no prompt for Clevis":  {entry: "none headless", token: clevis, tree: clevisSystemd},
		"Clevis without a slot": {entry: "none", token: `{"type":"clevis","keyslots":[]}`, tree: clevisSystemd},
		"TPM":                   {entry: "none", token: tpm, tree: systemd + tss, automatic: true},
		"TPM without libraries": {entry: "none", token: tpm, tree: systemd},
		"TPM with a PIN":        {entry: "none", token: `{"type":"systemd-tpm2","keyslots":["1"],"tpm2-pin":true}`, tree: systemd + tss},

		"shared passphrase":       {entry: "disks initramfs,keyscript=decrypt_keyctl", tree: initramfs},
		"encrypted key":           {entry: "/etc/key initramfs,keyscript=decrypt_gnupg", tree: initramfs},
		"unknown script":          {entry: "/etc/key initramfs,keyscript=/root/passdev", tree: initramfs},
		"derived key":             {entry: "root initramfs,keyscript=" + derived, tree: initramfs, automatic: true},
		"key on a stick":          {entry: "/dev/sdb:/k keyscript=passdev", tree: initramfs, mount: "/", automatic: true},
		"systemd runs no scripts": {entry: "/etc/key keyscript=passdev", tree: initramfs},

		"root with a TPM":          {entry: "none tpm2-device=auto", token: tpm, tree: initramfs, mount: "/"},
		"usr with a TPM":           {entry: "none", token: tpm, tree: initramfs, mount: "/usr"},
		"resume device with a TPM": {entry: "none", token: tpm, tree: initramfs + swapOnVault},
		"no clevis-initramfs":      {entry: "none", token: clevis, tree: initramfs, mount: "/"},
		"root holds its own key":   {entry: "/etc/key", tree: initramfs, mount: "/"},
		"key in the initramfs":     {entry: "/etc/key", tree: initramfs + keyPattern, mount: "/", automatic: true},
		"GRUB asks":                {entry: "/etc/key", tree: initramfs + keyPattern + "boot/grub=", mount: "/"},
		"key left to systemd":      {entry: "/etc/key initramfs", tree: initramfs, automatic: true},

		"dracut with a TPM":     {entry: "none tpm2-device=auto", token: tpm, tree: dracut + "usr/bin/tpm2=", mount: "/", automatic: true},
		"dracut omits the TPM":  {entry: "none", token: tpm, tree: dracut + "usr/bin/tpm2=", mount: "/"},
		"dracut without Clevis": {entry: "none", token: clevis, tree: dracut, mount: "/"},
		"clevis-dracut":         {token: clevis, tree: dracut + "usr/lib/dracut/modules.d/60clevis=", mount: "/", automatic: true},
	} {
		host := answering(vault+"etc/crypttab=vault /dev/sda "+c.entry+"\n"+c.tree, nil)
		header := "LUKS\xba\xbe\x00\x02" + strings.Repeat("\x00", 4088) + `{"tokens":{"0":` + c.token + "}}\x00\x00"
		host.Root.(fstest.MapFS)["dev/sda"] = &fstest.MapFile{Data: []byte(header)}
		if swaps := host.Root.(fstest.MapFS)["proc/swaps"]; swaps != nil {
			swaps.Data = append([]byte("Filename Type\n"), swaps.Data...)
		}
		mounts := mounttable.Table{{Point: "/", Device: "8:16"}}
		if c.mount != "" {
			mounts = append(mounts, mounttable.Entry{Point: c.mount, Device: "253:0"})
		}
		if got := host.Encryption().Passphrase(t.Context(), mounts); slices.Equal(got, []string{"vault"}) == c.automatic {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestADiskThatIsNotOpenedAtBootCountsOnlyIfItIsUsed(t *testing.T) {
	for _, entry := range []string{"vault /dev/sda /etc/key noauto", "#vault /dev/sda /etc/key", ""} {
		check := answering(vault+systemd+"etc/crypttab="+entry, map[string]string{"table": cryptTable}).Encryption()
		if got := check.Passphrase(t.Context(), nil); len(got) > 0 { // e.g. a Ceph OSD
			t.Errorf("%q: got %q", entry, got)
		}
		check.Of(t.Context(), probe.Use{Mount: mounttable.Entry{Device: "253:0"}})
		if got := check.Passphrase(t.Context(), nil); len(got) != 1 {
			t.Errorf("%q, in use: got %q", entry, got)
		}
	}
}

func TestAZFSKeyCountsOnlyIfSomethingLoadsItAtBoot(t *testing.T) {
	const (
		key     = "file:///etc/key"
		enabled = "etc/systemd/system/zfs.target.wants/keys.service=\n"
		unit    = "etc/systemd/system/keys.service=ExecStart=/usr/sbin/zfs "
	)
	cache := func(mountpoint, canmount, location string) string {
		return "etc/zfs/zfs-list.cache/tank=" + strings.Join([]string{"tank/vms", mountpoint, canmount,
			"on\ton\ton\ton\toff\ton\toff\ttank/vms", location, "-\t-\t-\t-\t-\t-\t-\t-"}, "\t")
	}
	for name, c := range map[string]struct {
		location, tree  string
		root, automatic bool
	}{
		"nothing loads it":   {location: key},
		"the guide's unit":   {location: key, tree: enabled + unit + "load-key -a", automatic: true},
		"a unit for it":      {location: "https://keys/1", tree: enabled + unit + "load-key tank/vms", automatic: true},
		"a unit for another": {location: key, tree: enabled + unit + "load-key tank/vms2"},
		"a dry run":          {location: key, tree: enabled + unit + "load-key -n -a"},
		"a disabled unit":    {location: key, tree: unit + "load-key -a"},
		"prompt":             {location: "prompt", tree: enabled + unit + "load-key -a"},
		"a missing key":      {location: "file:///etc/gone", tree: enabled + unit + "load-key -a"},
		"the root's key":     {location: key, tree: enabled + unit + "load-key -a", root: true},
		"a generated mount":  {location: key, tree: cache("/vms", "on", key), automatic: true},
		"only volumes":       {location: key, tree: cache("none", "on", key)},
		"a manual mount":     {location: key, tree: cache("/vms", "noauto", key)},
		"an outdated cache":  {location: key, tree: cache("/vms", "on", "prompt")},
	} {
		check := answering("etc/key=\n"+c.tree, map[string]string{"encryptionroot": "tank/vms", "keylocation": c.location}).Encryption()
		var mounts mounttable.Table
		if c.root {
			mounts = mounttable.Table{{Point: "/", Type: "zfs", Source: "tank/vms/root"}}
		} else {
			check.Of(t.Context(), probe.Use{ZFS: &api.ZFSPool{Dataset: "tank/vms"}})
		}
		if got := check.Passphrase(t.Context(), mounts); slices.Equal(got, []string{"tank/vms"}) == c.automatic {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
