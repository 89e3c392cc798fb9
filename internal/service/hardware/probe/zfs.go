package probe

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

const (
	zfsStats  = "proc/spl/kstat/zfs"
	zfsOnline = "ONLINE"
)

var zfsFailures = []string{"FAULTED", "UNAVAIL", "REMOVED", "OFFLINE", "DEGRADED"}

// zfsPools also returns the block devices of each pool. The kernel's state is readable even while zpool hangs.
func (h *Host) zfsPools(ctx context.Context) (all []api.HardwareComponent, members map[string][]string) {
	members = map[string][]string{}
	for _, name := range h.list(zfsStats) {
		state := h.text(zfsStats, name, "state")
		if state == "" || strings.HasPrefix(name, "$") { // not a pool, or a trial import
			continue
		}
		output, err := h.Run(ctx, "zpool", "status", "-PL", name)
		devices, problems := parseZpool(string(output))
		members[name] = devices
		if state != zfsOnline {
			problems = slices.Insert(problems, 0, "it is "+state)
		}
		rebuilding := strings.Contains(string(output), "resilver in progress")
		if rebuilding {
			problems = append(problems, "it is resilvering")
		}
		pool := verdict(api.ComponentZFS, name, "it is online, without errors", problems)
		pool.Rebuilding = rebuilding
		pool.Offline = state != zfsOnline && state != "DEGRADED"
		if err != nil && len(problems) == 0 {
			pool = unknown(api.ComponentZFS, name, err)
		}
		all = append(all, pool)
	}
	return all, members
}

// parseZpool reads the table of zpool-status(8), whose rows are NAME STATE READ WRITE CKSUM. JSON needs OpenZFS 2.3.
func parseZpool(status string) (devices, problems []string) {
	_, config, _ := strings.Cut(status, "\nconfig:")
	table, errors, _ := strings.Cut(config, "\nerrors: ")
	for line := range strings.Lines(table) {
		row := strings.Fields(line)
		if len(row) < 2 {
			continue
		}
		name := row[0]
		if _, former, gone := strings.Cut(line, " was /"); gone { // another disk may have that name now
			problems = append(problems, "the disk that was /"+strings.TrimSpace(former)+" is "+row[1])
			continue
		}
		if !path.IsAbs(name) {
			continue
		}
		name = path.Base(name)
		devices = append(devices, name)
		switch {
		case slices.Contains(zfsFailures, row[1]):
			problems = append(problems, name+" is "+row[1])
		case row[1] == zfsOnline && len(row) >= 5 && row[2]+row[3]+row[4] != "000":
			problems = append(problems, name+" has read, write or checksum errors")
		}
	}
	if errors != "" && errors[0] >= '1' && errors[0] <= '9' { // "3 data errors, use '-v' for a list"
		problems = append(problems, "it has permanent data errors")
	}
	return devices, problems
}
