package probe

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/mounttable"
)

// Encryption is one check of encryption at rest. It remembers what it has read, so each check needs a new one.
type Encryption struct {
	host       *Host
	mapped     map[string]string
	zfsMembers map[string][]string // nil: not read yet
	states     map[string]string   // by block device
	zfsRoots   map[string]string   // encryption roots, by the datasets in use
}

// Encryption begins a check.
func (h *Host) Encryption() *Encryption {
	return &Encryption{host: h, mapped: h.mappedDevices(), states: map[string]string{}, zfsRoots: map[string]string{}}
}

// Of says whether the data of a pool or a directory is encrypted.
func (e *Encryption) Of(ctx context.Context, use Use) string {
	switch {
	case use.ZFS != nil:
		return e.dataset(ctx, use.ZFS.Dataset)
	case use.Mount.Type == "zfs":
		return e.dataset(ctx, use.Mount.Source)
	}
	return e.devices(ctx, e.host.topDevices(use, e.mapped))
}

// Swap is Of for all swap devices and files.
func (e *Encryption) Swap(ctx context.Context, mounts mounttable.Table) string {
	table := e.host.text("proc/swaps")
	if table == "" {
		return api.EncryptionUnknown
	}
	var states []string
	for _, line := range strings.Split(table, "\n")[1:] {
		fields := strings.Fields(line)
		device := path.Base(fields[0])
		switch {
		case fields[1] == "file":
			states = append(states, e.Of(ctx, Use{Mount: mounts.Of(mounttable.Unescape(fields[0]))}))
		case strings.HasPrefix(device, "zram") && !path.IsAbs(e.host.text(blockDir, device, "backing_dev")): // it stays in memory
		case e.mapped[device] != "":
			states = append(states, e.device(ctx, e.mapped[device]))
		default:
			states = append(states, e.device(ctx, device))
		}
	}
	if len(states) == 0 {
		return api.EncryptionNoSwap
	}
	return api.WeakestEncryption(states...)
}

// Passphrase lists the open devices and ZFS encryption roots for which the next boot may need a person. Devices that /etc/crypttab
// does not open at boot count only if the system, Of or Swap uses them, because other programs such as Ceph unlock their own.
func (e *Encryption) Passphrase(ctx context.Context, mounts mounttable.Table) []string {
	system := slices.Concat(e.beneath(ctx, mounts.Of("/")), e.beneath(ctx, mounts.Of("/usr")))
	var grub []string // GRUB asks for the passphrase, whatever the initramfs could do
	if e.host.exists("boot/grub") {
		grub = e.beneath(ctx, mounts.Of("/boot/grub"))
	}
	swap := e.swapDevices()
	names := e.lockedDatasets(ctx, mounts.Of("/").Source)
	entries := e.host.crypttab()
	for _, name := range slices.Sorted(maps.Keys(e.mapped)) {
		device := e.mapped[name]
		entry, listed := entries[name]
		if !listed || entry.has("noauto") {
			if e.states[device] == api.EncryptionVerified && e.host.isCrypt(device) {
				names = append(names, name)
			}
			continue
		}
		disk := bootDisk{cryptEntry: entry, name: name, system: slices.Contains(system, device), swap: slices.Contains(swap, device)}
		for _, source := range e.host.list(blockDir, device, "slaves") {
			disk.tokens = append(disk.tokens, e.host.unlockTokens(source)...)
		}
		if slices.Contains(grub, device) || !e.host.unlocksItself(disk) {
			names = append(names, name)
		}
	}
	return names
}

// beneath returns all devices below a file system, and counts them as used.
func (e *Encryption) beneath(ctx context.Context, mount mounttable.Entry) []string {
	e.Of(ctx, Use{Mount: mount})
	return reach(e.host.topDevices(Use{Mount: mount}, e.mapped), func(name string) []string { return e.host.below(name, e.zfsMembers) })
}

// swapDevices returns the swap partitions and all devices below them.
func (e *Encryption) swapDevices() (devices []string) {
	for line := range strings.Lines(e.host.text("proc/swaps")) {
		if name, _, _ := strings.Cut(line, " "); strings.HasPrefix(name, "/dev/") {
			devices = append(devices, cmp.Or(e.mapped[path.Base(name)], path.Base(name)))
		}
	}
	return reach(devices, func(name string) []string { return e.host.below(name, nil) })
}

// lockedDatasets always has the encryption root of the root file system, whose key is needed before any unit runs.
func (e *Encryption) lockedDatasets(ctx context.Context, rootDataset string) []string {
	roots := slices.Compact(slices.Sorted(maps.Values(e.zfsRoots)))
	return slices.DeleteFunc(roots, func(root string) bool {
		return root != e.zfsRoots[rootDataset] && e.host.loadsZFSKey(root, e.zfsProperty(ctx, "keylocation", root))
	})
}

// zfsProperty is empty after an error.
func (e *Encryption) zfsProperty(ctx context.Context, property, dataset string) string {
	output, err := e.host.Run(ctx, "zfs", "get", "-H", "-o", "value", property, dataset)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(output))
}

func (e *Encryption) dataset(ctx context.Context, name string) string {
	switch root := e.zfsProperty(ctx, "encryptionroot", name); root {
	case "":
		return api.EncryptionUnknown
	case "-":
	default:
		e.zfsRoots[name] = root
		return api.EncryptionVerified
	}
	if e.zfsMembers == nil {
		_, e.zfsMembers = e.host.zfsPools(ctx)
	}
	pool, _, _ := strings.Cut(name, "/")
	return e.devices(ctx, e.zfsMembers[pool])
}

func (e *Encryption) devices(ctx context.Context, names []string) string {
	var states []string
	for _, name := range names {
		states = append(states, e.device(ctx, name))
	}
	return api.WeakestEncryption(states...)
}

func (e *Encryption) device(ctx context.Context, name string) string {
	if e.states[name] == "" {
		e.states[name] = e.follow(ctx, name)
	}
	return e.states[name]
}

// follow requires an encrypting device on every path to a disk.
func (e *Encryption) follow(ctx context.Context, name string) string {
	if name == "" {
		return api.EncryptionUnknown
	}
	if e.host.isCrypt(name) {
		table, err := e.host.Run(ctx, "dmsetup", "table", "--", e.host.text(blockDir, name, "dm/name")) // it masks keys
		if err != nil || len(table) == 0 {
			return api.EncryptionUnknown
		}
		if encrypts(string(table)) {
			return api.EncryptionVerified
		}
	}
	if below := e.host.below(name, nil); len(below) > 0 {
		return e.devices(ctx, below)
	}
	if e.host.link(blockDir, name, "device") == "" { // e.g. a loop device, NBD or RBD, whose data is stored elsewhere
		return api.EncryptionUnknown
	}
	return api.EncryptionPlain
}

// isCrypt reports whether cryptsetup has created a device. Those of dm-verity and dm-integrity are among them.
func (h *Host) isCrypt(device string) bool {
	return strings.HasPrefix(h.text(blockDir, device, "dm/uuid"), "CRYPT-")
}

// encrypts reads lines of START LENGTH TARGET CIPHER. A disk that is only partly converted also has a linear segment.
func encrypts(table string) bool {
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 4 || fields[2] != "crypt" || strings.Contains(fields[3], "cipher_null") {
			return false
		}
	}
	return true
}
