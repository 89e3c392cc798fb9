// Package inventorytest writes inventories for the simulated hypervisor, whose guests run no programs.
//
// On a simulated node, a raw image that begins with the output of the inventory script has those packages, and so does a
// running VM whose first disk begins with it. The file HostFile replaces the packages of the node's real host.
package inventorytest

import (
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/internal/service/vuln/lib/inventory"
)

// HostFile is the name of a file in the data directory of a simulated node.
const HostFile = inventory.SimulatedHostFile

// Disk returns a raw image with a system such as "debian:13", and packages such as "openssl 3.5.1-1".
func Disk(system string, packages ...string) []byte {
	const block = 4096
	id, release, _ := strings.Cut(system, ":")
	record := "deb\t%s\t%s\tamd64\t\t\tinstalled\n"
	switch id {
	case "almalinux", "rocky":
		record = "rpm\t%s\t%s\tx86_64\t(none)\t(none)\n"
	case "alpine":
		record = "apk\t%s\t%s\tx86_64\t\n"
	}
	disk := fmt.Appendf(nil, "%sos\tID=%s\nos\tVERSION_ID=%s\n", inventory.Header, id, release)
	for _, p := range packages {
		name, version, _ := strings.Cut(p, " ")
		disk = fmt.Appendf(disk, record, name, version)
	}
	disk = append(disk, "end\t0\n"...)
	return append(disk, make([]byte, block-len(disk)%block)...)
}
