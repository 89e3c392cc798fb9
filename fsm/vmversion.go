package fsm

// These bodies carry a VM, which may come from a cluster of a newer version, e.g. in a backup.

// NeedsVersion implements api.Versioned.
func (in *BackupRestore) NeedsVersion() (uint32, string) { return in.VM.NeedsVersion() }

// NeedsVersion implements api.Versioned.
func (in *BackupWork) NeedsVersion() (uint32, string) {
	if in.Definition == nil {
		return 0, ""
	}
	return in.Definition.VM.NeedsVersion()
}

// NeedsVersion implements api.Versioned.
func (in *PointReceipt) NeedsVersion() (version uint32, feature string) {
	for i := range in.VMs {
		if needed, what := in.VMs[i].Definition.VM.NeedsVersion(); needed > version {
			version = needed
			feature = what
		}
	}
	return version, feature
}
