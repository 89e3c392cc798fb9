package vmsource

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// Limits of a Proxmox VE configuration.
const (
	optionsMax    = 1024 // options and sections
	subOptionsMax = 64   // of one option, and tags
)

var (
	optionLine = lazy.Regexp(`^([a-z][a-z0-9_-]*):\s*(.*)$`)
	deviceKey  = lazy.Regexp(`^(ide|sata|scsi|virtio|net|efidisk|tpmstate|unused)([0-9]+)$`)
)

// qmOptions are the options of a configuration, or the sub-options of one. Reading removes them, so the rest can be reported.
type qmOptions map[string]string

func (o qmOptions) take(key string) string {
	value := o[key]
	delete(o, key)
	return value
}

// takeIf reads an option only if the VM behaves as its value says.
func (o qmOptions) takeIf(key string, values ...string) string {
	if slices.Contains(values, o[key]) {
		return o.take(key)
	}
	return ""
}

var (
	qmTrue  = []string{"1", "on", "yes", "true"}
	qmFalse = []string{"0", "off", "no", "false"}
)

// takeBool leaves a value that is not a boolean.
func (o qmOptions) takeBool(key string, fallback bool) bool {
	value := strings.ToLower(o[key])
	if !slices.Contains(qmTrue, value) && !slices.Contains(qmFalse, value) {
		return fallback
	}
	delete(o, key)
	return slices.Contains(qmTrue, value)
}

// splitOptions splits "VALUE,KEY=VALUE,...". A value without a key gets the key first.
func splitOptions(text, first string) qmOptions {
	out := qmOptions{}
	for i, part := range strings.SplitN(text, ",", subOptionsMax+1) {
		key, value, named := strings.Cut(strings.TrimSpace(part), "=")
		if !named {
			key, value = first, key
		}
		if _, repeated := out[key]; repeated || i == subOptionsMax {
			key = "number " + strconv.Itoa(i+1)
		}
		if value != "" {
			out[key] = value
		}
	}
	return out
}

// qmConfig is a parsed qm.conf(5).
type qmConfig struct {
	options  qmOptions // of the current state
	comments []string
	sections []string // snapshots, pending changes and internal state
	repeated []string // options that a later line replaces
}

func parseQMConfig(file, text string) (*qmConfig, error) {
	c := &qmConfig{options: qmOptions{}}
	number := 0
	for line := range strings.Lines(api.UnixLines(text)) {
		number++
		line = strings.TrimSpace(line)
		m := optionLine().FindStringSubmatch(line)
		switch {
		case len(c.options)+len(c.sections)+len(c.repeated) > optionsMax:
			return nil, refuse(file, "has too many options and sections").Allow("at most %d", optionsMax)
		case strings.HasPrefix(line, "[") && strings.HasSuffix(line, "]"):
			c.sections = append(c.sections, strings.Trim(line, "[]"))
		case line == "", len(c.sections) > 0, strings.HasPrefix(line, "#qmdump#"), strings.HasPrefix(line, "#vzdump#"):
		case line[0] == '#':
			if len(c.comments) <= api.TextLengthMax {
				c.comments = append(c.comments, line[1:])
			}
		case strings.HasPrefix(line, "lxc."), strings.HasPrefix(line, "rootfs:"):
			return nil, refuse(file, "describes an LXC container; only VMs can be imported")
		case m == nil:
			return nil, refuse(file, "is not an OVA, OVF, VMX or Proxmox VE configuration: line %d is not KEY: VALUE", number)
		case m[2] != "":
			if earlier := c.options[m[1]]; earlier != "" && earlier != m[2] {
				c.repeated = append(c.repeated, m[1])
			}
			c.options[m[1]] = m[2]
		}
	}
	if len(c.options) == 0 {
		return nil, refuse(file, "describes no VM")
	}
	return c, nil
}

// qmDevice is an option such as scsi0.
type qmDevice struct {
	key, kind string
	index     int
}

// devices lists the options of these kinds, in that order and then by index.
func (c *qmConfig) devices(kinds ...string) (out []qmDevice) {
	for _, key := range slices.Sorted(maps.Keys(c.options)) {
		if m := deviceKey().FindStringSubmatch(key); m != nil && slices.Contains(kinds, m[1]) {
			index, _ := strconv.ParseUint(m[2], 10, 8) // saturates
			out = append(out, qmDevice{key, m[1], int(index)})
		}
	}
	slices.SortStableFunc(out, func(a, b qmDevice) int {
		return cmp.Or(slices.Index(kinds, a.kind)-slices.Index(kinds, b.kind), a.index-b.index)
	})
	return out
}

// volumes returns the volume or host path of each device that holds data, including unused disks.
func (c *qmConfig) volumes() map[string]string {
	out := map[string]string{}
	for _, d := range c.devices("virtio", "scsi", "sata", "ide", "efidisk", "tpmstate", "unused") {
		o := splitOptions(c.options[d.key], "file")
		volume := cmp.Or(o["file"], o["volume"])
		if o["media"] != "cdrom" && volume != "none" && volume != "cdrom" && !cloudInitDrive().MatchString(volume) {
			out[d.key] = volume
		}
	}
	return out
}

// ProxmoxVolumes returns the IDs of the volumes that an import of a configuration file reads, by device. A client on the Proxmox VE
// host can find them with pvesm, and name them in Options.Disks. It returns nil for any other file.
func ProxmoxVolumes(text string) map[string]string {
	c, err := parseQMConfig("", text)
	if err != nil {
		return nil
	}
	volumes := c.volumes()
	maps.DeleteFunc(volumes, func(key, volume string) bool { return volumeFile(volume) == "" || strings.HasPrefix(key, "unused") })
	return volumes
}
