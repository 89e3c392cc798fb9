package probe

import (
	"encoding/json"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/internal/lib/mounttable"
)

// From the LUKS2 On-Disk Format Specification.
const (
	luksMagic       = "LUKS\xba\xbe\x00\x02"
	luksJSONOffset  = 4096
	luksJSONSizeMax = 4 << 20
)

// Types of LUKS2 tokens.
const (
	tokenClevis = "clevis"
	tokenTPM    = "systemd-tpm2"
)

// cryptEntry is a line of crypttab(5). keyFile is empty for "none".
type cryptEntry struct {
	source, keyFile string
	options         []string
}

func (c cryptEntry) has(option string) bool {
	return slices.ContainsFunc(c.options, func(o string) bool { return o == option || strings.HasPrefix(o, option+"=") })
}

func (c cryptEntry) value(option string) (last string) {
	for _, o := range c.options {
		if value, found := strings.CutPrefix(o, option+"="); found {
			last = value
		}
	}
	return last
}

// crypttab has the entries by the name of their mapped device.
func (h *Host) crypttab() map[string]cryptEntry {
	entries := map[string]cryptEntry{}
	for line := range strings.Lines(h.text("etc/crypttab")) {
		fields := strings.Fields(line)
		if len(fields) < 2 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		fields = append(fields, "", "")
		source := fields[1]
		if tag, value, tagged := strings.Cut(source, "="); tagged && !path.IsAbs(source) {
			source = "/dev/disk/by-" + strings.ToLower(tag) + "/" + strings.Trim(value, `"`)
		}
		if fields[2] == "none" || fields[2] == "-" {
			fields[2] = ""
		}
		entries[fields[0]] = cryptEntry{source: source, keyFile: fields[2], options: strings.Split(fields[3], ",")}
	}
	return entries
}

func (h *Host) exists(name string) bool {
	_, err := fs.Lstat(h.Root, strings.TrimPrefix(path.Clean(name), "/"))
	return err == nil
}

// Locked lists the devices of /etc/crypttab that are not open, although their disks are present. It reads none of those disks.
func (h *Host) Locked() (names []string) {
	for name, entry := range h.crypttab() {
		if !entry.has("swap") && h.exists(entry.source) && !h.exists("/dev/mapper/"+name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Unmounted reports whether a directory lies below a mount point of /etc/fstab at which nothing is mounted.
func (h *Host) Unmounted(directory string) bool {
	mounts, err := mounttable.Read(h.Root)
	return err == nil && slices.ContainsFunc(mounttable.FstabPoints(h.text("etc/fstab")), func(point string) bool {
		return strings.HasPrefix(directory+"/", point+"/") && mounts.Of(point).Point != point
	})
}

// unlockTokens returns the types of the tokens in the LUKS2 header of a device that have a key slot and need no PIN.
func (h *Host) unlockTokens(device string) (types []string) {
	file, err := h.Root.Open("dev/" + device)
	if err != nil {
		return nil
	}
	defer func() { _ = file.Close() }()
	start := make([]byte, luksJSONOffset)
	if _, err := io.ReadFull(file, start); err != nil || !strings.HasPrefix(string(start), luksMagic) {
		return nil
	}
	var header struct {
		Tokens map[string]struct {
			Type     string   `json:"type"`
			Keyslots []string `json:"keyslots"`
			PIN      bool     `json:"tpm2-pin"`
		} `json:"tokens"`
	}
	if err := json.NewDecoder(io.LimitReader(file, luksJSONSizeMax)).Decode(&header); err != nil {
		return nil
	}
	for _, token := range header.Tokens {
		if len(token.Keyslots) > 0 && !token.PIN {
			types = append(types, token.Type)
		}
	}
	return types
}
