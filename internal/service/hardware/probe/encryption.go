package probe

import (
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
	prompts    []string            // ZFS datasets whose key is typed
}

// Encryption begins a check.
func (h *Host) Encryption() *Encryption {
	return &Encryption{host: h, mapped: h.mappedDevices(), states: map[string]string{}}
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

// Passphrase lists the open devices that the next boot would not unlock without a person. Devices that /etc/crypttab does not
// open at boot count only if Of or Swap has found them in use, because other programs such as Ceph unlock their own.
func (e *Encryption) Passphrase() []string {
	names := slices.Clone(e.prompts)
	entries := e.host.crypttab()
	for _, name := range slices.Sorted(maps.Keys(e.mapped)) {
		device := e.mapped[name]
		entry, listed := entries[name]
		atBoot := listed && !entry.has("noauto")
		used := e.states[device] == api.EncryptionVerified && e.host.isCrypt(device)
		if atBoot && !e.host.unlocksItself(name, entry, device) || !atBoot && used {
			names = append(names, name)
		}
	}
	return names
}

func (e *Encryption) dataset(ctx context.Context, name string) string {
	get := func(property, dataset string) string {
		output, err := e.host.Run(ctx, "zfs", "get", "-H", "-o", "value", property, dataset)
		if err != nil {
			return ""
		}
		return strings.TrimSpace(string(output))
	}
	switch root := get("encryptionroot", name); root {
	case "":
		return api.EncryptionUnknown
	case "-":
	default:
		if !slices.Contains(e.prompts, root) && get("keylocation", root) == "prompt" {
			e.prompts = append(e.prompts, root)
		}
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
