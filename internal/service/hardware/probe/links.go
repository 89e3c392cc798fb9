package probe

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/atomicfile"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

const netDir = "sys/class/net"

var (
	dmPath   = lazy.Regexp(`(\d+:\d+) ([AF]) \d+`) // device, active or failed, number of failures
	nvmePath = lazy.Regexp(`^(nvme\d+)c\d+(n\d+)$`)
)

// links says for each port or path whether it works.
type links map[string]bool

func (h *Host) bonds() (all []api.HardwareComponent) {
	for name := range strings.FieldsSeq(h.text(netDir, "bonding_masters")) {
		ports := links{}
		for port := range strings.FieldsSeq(h.text(netDir, name, "bonding/slaves")) {
			// Without link monitoring, the bond calls every port up.
			ports[port] = h.text(netDir, port, "bonding_slave/mii_status") == "up" && h.text(netDir, port, "carrier") == "1"
		}
		if len(ports) > 0 || h.text(netDir, name, "carrier") != "" { // the module creates a bond0 that is empty and down
			all = append(all, h.judgeLinks(api.ComponentBond, name, "ports", ports))
		}
	}
	return all
}

func (h *Host) multipathMaps(ctx context.Context) (all []api.HardwareComponent) {
	for _, device := range h.list("sys/block") {
		if !strings.HasPrefix(h.text("sys/block", device, "dm/uuid"), "mpath-") {
			continue
		}
		name := h.text("sys/block", device, "dm/name")
		status, err := h.Run(ctx, "dmsetup", "status", "--noflush", "--", name)
		if err != nil {
			all = append(all, unknown(api.ComponentMultipath, name, err))
			continue
		}
		paths := links{}
		for _, found := range dmPath().FindAllStringSubmatch(string(status), -1) {
			paths[h.blockName(found[1])] = found[2] == "A"
		}
		all = append(all, h.judgeLinks(api.ComponentMultipath, name, "paths", paths))
	}
	return all
}

// blockName returns the name of the device MAJOR:MINOR, or that number if there is none.
func (h *Host) blockName(number string) string {
	if target := h.link("sys/dev/block", number); target != "" {
		return path.Base(target)
	}
	return number
}

// fabricPaths returns the paths of each NVMe-oF namespace. The kernel joins them without the device mapper.
func (h *Host) fabricPaths() map[string]links {
	namespaces := map[string]links{}
	for _, name := range h.list("sys/block") {
		found := nvmePath().FindStringSubmatch(name)
		if found == nil || h.text("sys/block", name, "device/transport") == "pcie" {
			continue
		}
		namespace := found[1] + found[2]
		if namespaces[namespace] == nil {
			namespaces[namespace] = links{}
		}
		namespaces[namespace][name] = h.text("sys/block", name, "device/state") == "live"
	}
	return namespaces
}

func (h *Host) nvmePaths() (all []api.HardwareComponent) {
	namespaces := h.fabricPaths()
	for _, name := range slices.Sorted(maps.Keys(namespaces)) {
		all = append(all, h.judgeLinks(api.ComponentMultipath, name, "paths", namespaces[name]))
	}
	return all
}

// judgeLinks also counts the links that the device once had, because the kernel forgets a dead card or a lost LUN.
func (h *Host) judgeLinks(kind, name, noun string, have links) api.HardwareComponent {
	record := filepath.Join(h.StateDir, kind+"-"+name)
	expected, err := recordMost(record, len(have))
	var problems []string
	for _, link := range slices.Sorted(maps.Keys(have)) {
		if !have[link] {
			problems = append(problems, link+" is down")
		}
	}
	working := len(have) - len(problems)
	if gone := expected - len(have); gone > 0 {
		problems = append(problems, fmt.Sprintf("%d disappeared (if that is intended, delete %s on the host)", gone, record))
	}
	summary := fmt.Sprintf("%d of %d %s up", working, expected, noun)
	if len(problems) > 0 || working == 0 {
		problems = slices.Insert(problems, 0, summary)
	} else if err != nil {
		return unknown(kind, name, err)
	}
	device := verdict(kind, name, summary, problems)
	device.Offline = working == 0
	return device
}

// recordMost keeps the highest count in a file, and returns it.
func recordMost(file string, count int) (int, error) {
	raw, _ := os.ReadFile(file) // #nosec G304 -- below the data directory; a missing record is 0
	most, _ := strconv.Atoi(string(raw))
	if most >= count {
		return most, nil
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return count, err
	}
	return count, atomicfile.Write(file, []byte(strconv.Itoa(count)), 0o600)
}
