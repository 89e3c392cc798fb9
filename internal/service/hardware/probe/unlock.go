package probe

import (
	"cmp"
	"io/fs"
	"path"
	"slices"
	"strings"
)

const (
	unitDir        = "etc/systemd/system"
	initramfsHooks = "usr/share/initramfs-tools/hooks/"
	keyScriptDir   = "/lib/cryptsetup/scripts/"
)

// bootDisk is an entry of crypttab, with what decides how it is opened at boot.
type bootDisk struct {
	cryptEntry
	name   string
	tokens []string // types of the LUKS2 tokens that need no PIN

	system bool // it holds / or /usr, so the initramfs has to open it
	swap   bool // the initramfs may open it, to resume from it
}

// unlocksItself follows the scripts of Debian 12 and 13. A method that it does not know may need a person.
func (h *Host) unlocksItself(d bootDisk) bool {
	if !h.exists("usr/sbin/update-initramfs") && h.exists("usr/bin/dracut") {
		if d.system {
			return h.dracutUnlocks(d)
		}
		return h.systemdUnlocks(d) && (!d.swap || d.keyFile != "" || h.dracutUnlocks(d))
	}
	if !h.exists(initramfsHooks + "cryptroot") {
		return !d.system && h.systemdUnlocks(d)
	}
	switch {
	case d.system:
		return h.initramfsUnlocks(d)
	case d.keyFile != "" && !d.has("keyscript"): // the initramfs skips a disk whose key file it lacks
		return h.systemdUnlocks(d) || d.has("initramfs") && h.initramfsUnlocks(d)
	case d.has("initramfs"):
		return h.initramfsUnlocks(d)
	}
	return h.systemdUnlocks(d) && (!d.swap || h.initramfsUnlocks(d))
}

// initramfsUnlocks is about cryptsetup-initramfs, which knows no TPM tokens. Debian's other key scripts ask for a passphrase or a PIN.
func (h *Host) initramfsUnlocks(d bootDisk) bool {
	if d.has("keyscript") {
		script := strings.TrimPrefix(strings.TrimPrefix(d.value("keyscript"), "/usr"), keyScriptDir)
		return script == "decrypt_derived" || script == "passdev"
	}
	if d.keyFile == "" {
		return slices.Contains(d.tokens, tokenClevis) && h.exists(initramfsHooks+"clevis")
	}
	var pattern string
	for line := range strings.Lines(h.text("etc/cryptsetup-initramfs/conf-hook")) {
		if value, found := strings.CutPrefix(strings.TrimSpace(line), "KEYFILE_PATTERN="); found {
			pattern = strings.Trim(value, `"'`)
		}
	}
	copied, _ := path.Match(pattern, d.keyFile)
	return copied && h.keptKey(d.keyFile)
}

// dracutUnlocks requires tpm2-device and tpm2-tools for a TPM, because dracut otherwise omits the libraries.
func (h *Host) dracutUnlocks(d bootDisk) bool {
	return d.keyFile == "" && slices.Contains(d.tokens, tokenTPM) && d.has("tpm2-device") && h.exists("usr/bin/tpm2") ||
		slices.Contains(d.tokens, tokenClevis) && !d.has("headless") && len(h.glob("usr/lib/dracut/modules.d/*clevis")) > 0
}

// systemdUnlocks is about systemd-cryptsetup, which runs no key scripts, and tries its own tokens only without a key file.
func (h *Host) systemdUnlocks(d bootDisk) bool {
	switch {
	case !h.exists("usr/lib/systemd/system-generators/systemd-cryptsetup-generator"),
		d.has("_netdev") && !h.enabled("remote-cryptsetup.target"),
		d.has("fido2-device"), d.has("pkcs11-uri"):
		return false
	case !d.has("keyscript") && h.keptKey(cmp.Or(d.keyFile, "/etc/cryptsetup-keys.d/"+d.name+".key")):
		return true
	}
	hasTSS := len(h.glob("usr/lib/*/libtss2-esys.so.0")) > 0 && len(h.glob("usr/lib/*/libtss2-rc.so.0")) > 0
	answersPrompt := h.enabled("clevis-luks-askpass.path") && h.exists("usr/libexec/clevis-luks-askpass") && !d.has("headless")
	return d.keyFile == "" && slices.Contains(d.tokens, tokenTPM) && hasTSS || slices.Contains(d.tokens, tokenClevis) && answersPrompt
}

// loadsZFSKey reports whether the boot loads the key of an encryption root. Debian masks zfs-load-key.service.
func (h *Host) loadsZFSKey(root, location string) bool {
	file, isFile := strings.CutPrefix(location, "file://")
	if !strings.Contains(location, "://") || isFile && !h.keptKey(file) {
		return false
	}
	for _, link := range h.glob(unitDir + "/*.target.*/*.service") {
		for line := range strings.Lines(h.text(unitDir, path.Base(link))) {
			_, rest, loads := strings.Cut(line, "zfs load-key ")
			args := strings.Fields(rest)
			covers := slices.Contains(args, "-a") || slices.Contains(args, root)
			if loads && strings.HasPrefix(line, "ExecStart=") && covers && !slices.Contains(args, "-n") {
				return true
			}
		}
	}
	return h.mountLoadsZFSKey(root, location)
}

// mountLoadsZFSKey reads the cache of zfs-mount-generator(8), whose units load a key only for a file system that is mounted at boot.
func (h *Host) mountLoadsZFSKey(root, location string) bool {
	const name, mountpoint, canmount, encryptionRoot, keyLocation, wantedBy, requiredBy, ignore = 0, 1, 2, 10, 11, 16, 17, 19
	var current, mounted bool
	pool, _, _ := strings.Cut(root, "/")
	for line := range strings.Lines(h.text("etc/zfs/zfs-list.cache", pool)) {
		f := strings.Split(strings.TrimSpace(line), "\t")
		if len(f) <= ignore || f[encryptionRoot] != root {
			continue
		}
		current = current || f[name] == root && f[keyLocation] == location
		atBoot := f[canmount] == "on" && f[wantedBy] == "-" && f[requiredBy] == "-" && f[ignore] != "on"
		mounted = mounted || atBoot && path.IsAbs(f[mountpoint])
	}
	return current && mounted
}

// keptKey reports whether a key file exists, in a place that survives a reboot.
func (h *Host) keptKey(file string) bool {
	volatile := slices.ContainsFunc([]string{"/run/", "/tmp/", "/dev/shm/"}, func(dir string) bool { return strings.HasPrefix(file, dir) })
	return path.IsAbs(file) && !volatile && h.exists(file)
}

func (h *Host) enabled(unit string) bool { return len(h.glob(unitDir+"/*.target.*/"+unit)) > 0 }

func (h *Host) glob(pattern string) []string {
	names, _ := fs.Glob(h.Root, pattern) // it fails only for a malformed pattern
	return names
}
