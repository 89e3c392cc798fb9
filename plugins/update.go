package plugins

import (
	"context"
	"fmt"
	"slices"
)

// Updater changes guests while they execute. Adapters of Hypervisor implement
// it.
type Updater interface {
	// Update makes the executing domain of this ID and Gen what the spec says, as
	// far as that works while it executes, and puts the spec's revision into the
	// mark. The rest is what its Domain then shows as Pending: it happens at the
	// next start, or when the guest lets it (then Unsettled, and Update is to be
	// called again). A disk that the guest boots from is never taken from it.
	//
	// With OpensNoDisk none is opened: what is added waits for the next start. A disk
	// whose Source the spec has under another name always stays as it is until then.
	//
	// A domain that is unknown is CodeNotFound; one that does not execute, or with
	// another Gen, is CodeConflict. After any other error the revision is the old
	// one, some of the changes may be made, and Update is to be called again.
	Update(ctx context.Context, spec DomainSpec) error
}

// KeepDiskNames is what a running guest gets of the wanted disks. open has the names of its disks, by the path of
// their source. A renamed disk keeps its name, because unplugging it would take it from the guest; a new disk that
// needs this name waits. pending says so.
func KeepDiskNames(wanted []DiskSpec, open map[string]string) (disks []DiskSpec, pending []string) {
	for _, d := range wanted {
		name, isOpen := open[d.Source.Path]
		switch {
		case isOpen && name != d.Name:
			pending = append(pending, fmt.Sprintf("disks.%s: the running VM still uses this name for disk %s; applied at the next start", name,
				d.Name))
			d.Name = name
		case !isOpen && slices.ContainsFunc(wanted, func(other DiskSpec) bool { return open[other.Source.Path] == d.Name }):
			pending = append(pending, fmt.Sprintf("disks.%s: the running VM has another disk with this name; applied at the next start", d.Name))
			continue
		}
		disks = append(disks, d)
	}
	return disks, pending
}
