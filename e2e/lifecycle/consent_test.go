package lifecycle_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// runAskingLast runs a command without its --yes, and repeats it with that only if the product asks for consent. No data may be gone
// permanently before then.
func (w *world) runAskingLast(r *region, words []string) harness.Result {
	without := slices.DeleteFunc(slices.Clone(words), func(word string) bool { return word == "--yes" })
	if len(without) == len(words) {
		return r.Run(words...)
	}
	before, known := r.recoverable(false)
	if known {
		for _, stored := range list[api.Replica](r, "replicas") {
			if stored.From == "" && (stored.State == api.ReplicaPending || stored.State == api.ReplicaFailed) { // it was never filled
				delete(before, item{r.name, "volume", stored.OfID})
			}
		}
	}
	result := r.Run(without...)
	if after, known := r.recoverable(true); known {
		for was, name := range before {
			if after[was] == "" {
				fail("data is gone permanently without consent", "%s %s in %s: %v", was.kind, name, r.name, result)
			}
		}
	}
	if result.Status != 0 && strings.Contains(result.Stderr, "--yes") {
		return r.Run(words...)
	}
	return result
}

// recoverable lists the volumes, and the snapshots and backups that users have taken, also in the trash. withFormer adds the IDs
// that volumes had before they moved. known is false if the region has no leader.
func (r *region) recoverable(withFormer bool) (all map[item]string, known bool) {
	if !r.hasQuorum() {
		return nil, false
	}
	all = map[item]string{}
	addSnapshot := func(s api.Snapshot) {
		if s.State != api.SnapshotDeleting && strings.HasPrefix(s.OwnName(), "snap") {
			all[item{r.name, "snapshot", s.OwnName()}] = s.Name
		}
	}
	addVolume := func(v api.Volume) {
		if v.StandbyOf != "" || v.Import != nil { // a round or the import fills it again
			return
		}
		all[item{r.name, "volume", v.ID}] = v.Name
		for id := range strings.FieldsSeq(v.Continues) {
			if withFormer {
				all[item{r.name, "volume", id}] = v.Name
			}
		}
	}
	for _, v := range list[api.Volume](r, "volumes") { // before the trash, to which a running task may move them
		addVolume(v)
	}
	for _, s := range list[api.Snapshot](r, "snapshots") {
		addSnapshot(s)
	}
	for _, vm := range list[api.VM](r, "vms") { // no other list has the snapshots that a promotion has left in the former disks
		var copies api.DataCopies
		_, _ = r.client.Call(context.Background(), http.MethodGet, "/v1/vms/"+vm.Name+"/copies", nil, nil, &copies) // it may be gone
		for _, c := range copies.Items {
			if name, ok := strings.CutPrefix(c.ID, api.CopySnapshot+"/"); ok && c.State != api.CopyLost && strings.HasPrefix(name, "snap") {
				all[item{r.name, "snapshot", name}] = vm.Name + "." + name
			}
		}
	}
	for _, deleted := range list[api.TrashItem](r, "trash") {
		if deleted.Volume != nil {
			addVolume(*deleted.Volume)
		}
		for _, s := range deleted.Snapshots {
			addSnapshot(s)
		}
	}
	for _, b := range list[api.Backup](r, "backups") {
		if b.State == api.BackupReady && b.Policy == "" && b.Plan == "" { // the others expire
			all[item{r.name, "backup", b.Name}] = b.Name
		}
	}
	return all, true
}

func (r *region) hasQuorum() bool {
	if r.client == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	_, err := r.client.Call(ctx, http.MethodGet, "/v1/nodes", nil, nil, new(any))
	return err == nil
}
