// Package mount keeps a systemd mount unit for each network share of a node, and checks what the kernel has mounted.
package mount

import (
	"cmp"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Spec is the share of a pool or a backup store. The zero value stands for none.
type Spec struct {
	Kind    string `json:"kind"`
	Name    string `json:"name"`
	Source  string `json:"source"`
	Point   string `json:"point"`
	Options string `json:"options,omitzero"` // of the user, separated by commas

	nodes []string // empty: all
}

// SpecOf accepts any object, and nil.
func SpecOf(object api.Object) Spec {
	switch o := object.(type) {
	case *api.Pool:
		if o != nil && o.NFS != "" {
			return Spec{api.KindPool, o.Name, o.NFS, o.Path, strings.Join(o.MountOptions, ","), o.Nodes}
		}
	case *api.BackupStore:
		if o != nil && o.NFS+o.SMB != "" {
			return Spec{api.KindBackupStore, o.Name, cmp.Or(o.NFS, o.SMB), o.URL, strings.Join(o.MountOptions, ","), nil}
		}
	}
	return Spec{}
}

// On reports whether a node needs the share.
func (s Spec) On(node *api.Node) bool {
	return s.Source != "" && !node.Witness && (len(s.nodes) == 0 || slices.Contains(s.nodes, node.Name))
}

// Same reports whether both lead to the same mounts on the same nodes.
func (s Spec) Same(other Spec) bool { return s.sameMount(other) && slices.Equal(s.nodes, other.nodes) }

func (s Spec) sameMount(other Spec) bool {
	return s.Source == other.Source && s.Point == other.Point && s.Options == other.Options
}

func (s Spec) smb() bool { return strings.HasPrefix(s.Source, "//") }

// Packages are the Debian packages that mount the share.
func (s Spec) Packages() []string {
	if s.smb() {
		return []string{"cifs-utils", "keyutils"} // the kernel needs the second to follow a DFS referral
	}
	return []string{"nfs-common"}
}

func (s Spec) fileSystem() string {
	if s.smb() {
		return "cifs"
	}
	return "nfs"
}

// Goal is a share that a node has to mount.
type Goal struct {
	Spec
	Revision uint64 // of its object or its credential, whichever is later
	Busy     bool   // a task from before that revision is still working in the backup store
}

// Goals returns the shares of a node by their mount points.
func Goals(view *fsm.View, node string) map[string]Goal {
	goals := map[string]Goal{}
	for r := range fsm.Replicas.By(view, "node", node) { // the volumes of a deleted pool have yet to be removed
		if spec := SpecOf(r.DeletedPool); spec.Source != "" {
			goals[spec.Point] = Goal{Spec: spec}
		}
	}
	for pool := range fsm.Pools.All(view) {
		if pool.NFS != "" && pool.On(node) {
			goals[pool.Path] = Goal{Spec: SpecOf(pool), Revision: pool.Modified}
		}
	}
	for store := range fsm.BackupStores.All(view) {
		if goal := StoreGoal(view, store); goal.Source != "" {
			goals[goal.Point] = goal
		}
	}
	return goals
}

// StoreGoal returns the zero value for a store without a share.
func StoreGoal(view *fsm.View, store *api.BackupStore) Goal {
	goal := Goal{Spec: SpecOf(store), Revision: store.Modified}
	if goal.Source == "" {
		return Goal{}
	}
	if secret := fsm.FindSecret(view, api.Key(api.DefaultTenant, store.Credential)); secret != nil {
		goal.Revision = max(goal.Revision, secret.ValueRevision())
	}
	for t := range fsm.Tasks.By(view, "state", api.TaskRunning) {
		written := fsm.BackupOfTask(view, t)
		works := t.Kind == api.KindBackupStore && t.Object == store.Name || written != nil && written.Store == store.Name
		goal.Busy = goal.Busy || works && t.Created < goal.Revision
	}
	return goal
}
