package probe

import (
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// arrays reads the files that the kernel describes in admin-guide/md.rst.
func (h *Host) arrays() (all []api.HardwareComponent) {
	for _, name := range h.list("sys/block") {
		dir := "sys/block/" + name + "/md"
		if !strings.HasPrefix(name, "md") || h.text(dir, "array_state") == "clear" {
			continue
		}
		metadata := h.text(dir, "metadata_version")
		if metadata != "external:imsm" && metadata != "external:ddf" { // such a container is always inactive
			all = append(all, h.array(name, dir))
		}
	}
	return all
}

func (h *Host) array(name, dir string) api.HardwareComponent {
	state := h.text(dir, "array_state")
	level := h.text(dir, "level")
	missing := h.text(dir, "degraded")
	disks := h.text(dir, "raid_disks")
	offline := state == "inactive" || state == "broken"
	redundant := level != "raid0" && level != "linear"
	var problems []string
	switch {
	case offline:
		problems = append(problems, "it is "+state)
	case state == "" || redundant && missing == "":
		return unknown(api.ComponentMD, name, "its state in /"+dir+" is not readable")
	case redundant && missing != "0":
		problems = append(problems, fmt.Sprintf("the %s lacks %s of %s disks", level, missing, disks))
	}
	hasSpare := false
	for _, entry := range h.list(dir) {
		member, isMember := strings.CutPrefix(entry, "dev-")
		if !isMember {
			continue
		}
		flags := h.text(dir, entry, "state")
		hasSpare = hasSpare || strings.Contains(flags, "spare")
		if strings.Contains(flags, "faulty") {
			problems = append(problems, member+" has failed")
		}
	}
	rebuilding := hasSpare && h.text(dir, "sync_action") == "recover"
	if rebuilding {
		problems = append(problems, "it is rebuilding")
	}
	array := verdict(api.ComponentMD, name, fmt.Sprintf("the %s has all %s disks", level, disks), problems)
	array.Offline = offline
	array.Rebuilding = rebuilding
	return array
}
