package api

import (
	"cmp"
	"slices"
	"strings"
)

// SeedID is the cloud-init instance-id of a VM. A guest repeats its first boot when that changes. The instance may be nil.
func (v *VM) SeedID(i *Instance) string { return cmp.Or(i.KeptHardware().SeedID, v.ID) }

// FirstBootWarning says what cloud-init does again to used disks that get a new instance-id; empty: nothing that could destroy data.
func (v *VM) FirstBootWarning() string {
	seed := cmp.Or(v.CloudInit, &CloudInit{})
	var actions []string
	hasUserData := seed.UserData != "" || seed.UserDataSecret != ""
	if hasUserData && seed.UserDataType != UserDataTypeIgnition { // Ignition ignores the instance-id
		actions = append(actions, "runs its user-data")
	}
	if len(seed.Commands) > 0 {
		actions = append(actions, "runs its commands")
	}
	if len(seed.Files) > 0 {
		actions = append(actions, "overwrites its files")
	}
	if len(actions) == 0 {
		return ""
	}
	return "vm " + v.Name + " is a new instance to cloud-init, which " + strings.Join(actions, " and ") +
		" again, on disks that already hold data"
}

// HasBooted reports whether a guest may have run from the VM's disks. Only evidence to the contrary makes it false, because a
// wrong guess would let a copy format them. The instance may be nil.
func (v *VM) HasBooted(i *Instance) bool {
	h := i.KeptHardware()
	if h.Layout.Machine != "" || h.SeedID != "" || h.FirstBoot || slices.ContainsFunc(v.Disks, func(d Disk) bool { return d.Source != "" }) {
		return true
	}
	if i == nil || i.Gen == 0 {
		return false
	}
	recordsLayout := i.HardwareVersion >= HardwareVersionStable && v.HypervisorType() == HypervisorKVM
	return v.On() || !recordsLayout
}

// SkipFirstBoot removes from a copy the cloud-init settings that FirstBootWarning names, and the packages. Users, keys and networks
// stay. Without a choice in skip, it does so if the guest has booted. It reports whether anything was removed.
func (v *VM) SkipFirstBoot(skip *bool, booted bool) bool {
	seed := v.CloudInit
	if seed == nil || !*cmp.Or(skip, new(booted && seed.UserDataType != UserDataTypeIgnition)) {
		return false
	}
	v.CloudInit = &CloudInit{Hostname: seed.Hostname, Users: seed.Users, Network: seed.Network, UnattendSecret: seed.UnattendSecret}
	return !sameJSON(seed, v.CloudInit)
}

// FirstBootSkipped is the note for a copy from which SkipFirstBoot has removed something.
func (v *VM) FirstBootSkipped() Note {
	text := "vm " + v.Name + " does not get the user-data, commands, files and packages of cloud-init, so that they do not run again"
	return Note{Severity: SeverityInfo, Code: "first_boot_skipped", Text: text + "; to run them, add --skip-first-boot=false", Hint: text}
}
