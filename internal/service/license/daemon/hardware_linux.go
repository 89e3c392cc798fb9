package daemon

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/sim"
)

// hardwareOf is agent.Config.Hardware. A real machine is read once. A simulated one has two sockets and a core for each CPU.
func hardwareOf(hypervisor plugins.Hypervisor, nodeID string) func(cpus int) api.NodeHardware {
	if _, simulated := hypervisor.(*sim.Hypervisor); simulated {
		return func(cpus int) api.NodeHardware {
			return api.NodeHardware{Sockets: 2, Cores: cpus + cpus%2, Fingerprint: fingerprint([3]string{nodeID, nodeID, nodeID})}
		}
	}
	hardware := readHardware(os.DirFS("/"))
	return func(int) api.NodeHardware { return hardware }
}

// readHardware counts the sockets and physical cores that are online. root is the root file system.
func readHardware(root fs.FS) api.NodeHardware {
	read := func(name string) string {
		raw, _ := fs.ReadFile(root, name) // a value that cannot be read is absent
		return strings.TrimSpace(string(raw))
	}
	sockets, cores := map[string]bool{}, map[string]bool{}
	dirs, _ := fs.Glob(root, "sys/devices/system/cpu/cpu[0-9]*/topology")
	for _, dir := range dirs {
		if threads := read(dir + "/thread_siblings_list"); threads != "" { // core_id repeats between the dies of a socket
			sockets[read(dir+"/physical_package_id")], cores[threads] = true, true
		}
	}
	return api.NodeHardware{Sockets: len(sockets), Cores: len(cores),
		Fingerprint: fingerprint([3]string{read("sys/class/dmi/id/product_uuid"), read("sys/class/dmi/id/board_serial"), read("etc/machine-id")})}
}

// fingerprint uses each value as the key of an HMAC, as machine-id(5) advises. It is empty if fewer than two values are known,
// because it could then match no license.
func fingerprint(values [3]string) string {
	var parts [3]string
	for i, name := range []string{"uuid", "board", "machine"} {
		if value := strings.ToLower(values[i]); !isPlaceholder(value) {
			mac := hmac.New(sha256.New, []byte(value))
			_, _ = mac.Write([]byte("debvisor license " + name))
			parts[i] = hex.EncodeToString(mac.Sum(nil))[:api.FingerprintPartLength]
		}
	}
	if text := strings.Join(parts[:], "."); api.SameFingerprint(text, text) {
		return text
	}
	return ""
}

// isPlaceholder reports whether a value in lower case is one that many machines share.
func isPlaceholder(value string) bool {
	return strings.Trim(value, "0-. ") == "" || strings.Trim(value, "f-") == "" || strings.Contains(value, "o.e.m") ||
		strings.Contains(value, "serial") || slices.Contains([]string{"default string", "none", "n/a", "unknown", "uninitialized",
		"not specified", "not applicable", "not available", "not present", "not settable", "123456789", "0123456789", "1234567890",
		"03000200-0400-0500-0006-000700080009"}, value)
}
