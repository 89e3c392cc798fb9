//go:build linux

package cli

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/plannote"
)

func userOfDev(t *testing.T, dir string, flags ...string) *user {
	t.Helper()
	lines, _ := startDev(t, dir, 1, flags...)
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	return u
}

// says runs a command that must succeed and print each of the texts.
func (u *user) says(args string, want ...string) {
	u.t.Helper()
	u.exits(statusDone, args, want...)
}

// exits runs a command that must end with the status and print each of the texts.
func (u *user) exits(status int, args string, want ...string) {
	u.t.Helper()
	got := u.run(u.t, strings.Fields(args)...)
	if got.status != status {
		u.t.Fatalf("debvisor %s: status %d, want %d:\n%s%s", args, got.status, status, got.out, got.err)
	}
	for _, text := range want {
		if !strings.Contains(got.out+got.err, text) {
			u.t.Fatalf("debvisor %s: no %q in:\n%s%s", args, text, got.out, got.err)
		}
	}
}

func (u *user) idOf(kind, name string) string {
	u.t.Helper()
	var m api.Meta
	decodeJSON(u.t, u.must(kind+" show "+name+" -o json"), &m)
	return m.ID
}

func (u *user) lastChange(object string) uint64 {
	u.t.Helper()
	var history []api.HistoryItem
	decodeJSON(u.t, u.must("history "+object+" -o json"), &history)
	return history[0].Index
}

func (u *user) eventually(what string, done func() bool) {
	u.t.Helper()
	for deadline := time.After(smokeTimeout); !done(); {
		select {
		case <-deadline:
			u.t.Fatal("it never happened: " + what)
		case <-time.After(smokePoll):
		}
	}
}

func TestDeletedDataComesBack(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, dir)
	apply := func(vm, disk, more string) string {
		return " -f " + writeIn(t, t.TempDir(), "shop.hcl", fmt.Sprintf("set = \"shop\"\nvm %q {\n cpus = 1\n memory = \"64MiB\"\n"+
			" disk \"root\" { image = \"tiny\" }\n disk %q { size = \"16MiB\" }\n}\n%s", vm, disk, more))
	}
	stored := func(id string) bool {
		files, _ := filepath.Glob(filepath.Join(dir, "node1", "data", "pools", "local", "volumes", id+"*"))
		return len(files) > 0
	}
	u.must("apply" + apply("web", "data", ""))
	u.must("vm snapshot create web one")
	data, before := u.idOf("volume", "web-data"), u.lastChange("vm/web")

	u.needsYes("apply" + apply("web", "db", "")) // the guest runs
	u.says("apply --yes"+apply("web", "db", ""), "- volume default/web-data\n    goes to the trash", "1 to delete", "done")
	u.says(fmt.Sprint("revert vm/web --yes --to ", before), fmt.Sprint("was reverted to revision ", before, "\n"))
	moved := "moved {\n from = vm.web\n to = vm.shop\n}\nmoved {\n from = vm.shop.disk.data\n to = vm.shop.disk.db\n}\n"
	u.says("apply --prune"+apply("shop", "db", moved), "1 to rename", "0 to delete", "done")
	u.says("apply --prune"+apply("shop", "db", moved), "nothing to do")
	u.exits(statusConflict, fmt.Sprint("revert vm/shop --to ", before), "had another name")
	u.says("why vm/web", "was renamed to shop")

	before = u.lastChange("vm/shop")
	u.says("vm delete shop --plan", "stays in the trash until", "0 to create")
	u.must("vm delete shop")
	u.says("trash restore vm/shop", "restored and running")
	u.must("vm delete shop")
	u.says(fmt.Sprint("revert vm/shop --to ", before), fmt.Sprint("was reverted to revision ", before, "\n"))
	u.must("vm start shop")
	u.must("vm snapshot revert shop one --yes")
	if got := u.idOf("volume", "shop-db"); got != data || !stored(data) {
		t.Fatalf("the disk is volume %s, was %s; its file exists: %t", got, data, stored(data))
	}

	u.must("vm stop shop --force")
	id := u.idOf("vm", "shop")
	u.must("vm delete shop")
	u.eventually("its guest is gone", func() bool { return strings.Contains(u.must("why instance/"+id).out, "does not exist") })
	u.must("trash restore vm/shop")
	u.eventually("its node reports it as stopped", func() bool { return strings.Contains(u.must("vm list").out, "stopped") })
	u.says("vm start shop", "running")

	u.must("vm protect shop")
	u.exits(statusConflict, "destroy"+apply("shop", "db", ""), "is protected")
	u.must("vm unprotect shop")
	u.must("vm delete shop")
	u.must("apply --yes -f " + writeIn(t, t.TempDir(), "pool.hcl", "pool \"local\" {\n driver = \"dir\"\n reserve = \"1000TiB\"\n}\n"))
	u.eventually("a full pool purges its trash", func() bool { return !stored(data) })
	u.says("notifications list -o wide", "shop-db was purged from the trash early")
}

func TestTrashedFilesGoWithTheirPoolAndWhenTheyExpire(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, dir)
	files := func(pool string) int {
		found, _ := filepath.Glob(filepath.Join(dir, "node1", "data", "pools", pool, "volumes", "*"))
		return len(found)
	}
	deleteIn := func(pool, retention string) {
		config := fmt.Sprintf("config \"cluster\" {\n trash_retention = %q\n}\n", retention)
		u.must("apply -f " + writeIn(t, t.TempDir(), "config.hcl", config))
		u.must("volume create data --size 16MiB --node node1 --pool " + pool)
		u.eventually("the volume has a file", func() bool {
			return strings.Contains(u.must("volume show data").out, "ready") && files(pool) == 1
		})
		u.must("volume delete data")
	}
	u.must("pool create spare")
	deleteIn("spare", "1d")
	u.says("pool delete spare --plan", "- trash default/data.volume.")
	u.needsYes("pool delete spare")
	u.must("pool delete spare --yes")
	deleteIn("local", "1s")
	u.eventually("both files are removed", func() bool { return files("spare")+files("local") == 0 })
}

func TestADiskIsDeletedWithoutATrashOnlyOnRequest(t *testing.T) {
	t.Parallel()
	volume, _ := json.Marshal(api.Volume{Meta: meta("web-data", "default"), OwnerVM: "id"})
	plan := api.Plan{Changes: []api.Change{{Kind: api.KindVolume, Key: "default/web-data", Before: volume}},
		NoteDetails: []api.Note{plannote.Loss("the data of volume default/web-data is deleted permanently")}}
	web := api.VM{Meta: meta("web", "default"), CPUs: 1, MemoryBytes: 64 * api.MiB, Disks: []api.Disk{{Name: "data", Volume: "web-data"}}}
	f := newFakeCluster(t, map[string]any{"GET /v1/vms": list(web), "POST /v1/apply": plan})
	file := writeIn(t, t.TempDir(), "web.hcl", "vm \"web\" {\n cpus = 1\n memory = \"64MiB\"\n}\n")
	if got := f.command(t, "apply", "-f", file); got.status != statusConflict || !strings.Contains(got.err, "--yes") ||
		!strings.Contains(got.out, "deleted permanently") {
		t.Errorf("status %d: %s%s", got.status, got.out, got.err)
	}
	if got := f.command(t, "apply", "-f", file, "--yes", "--no-wait"); got.status != statusDone {
		t.Errorf("with --yes: status %d: %s%s", got.status, got.out, got.err)
	}
}

// contents is what the plan has to answer for.
type contents struct {
	volumes map[string]string    // keys, by ID
	nics    map[string][]api.NIC // by ID of the VM
}

func (u *user) contents() contents {
	var volumes []api.Volume
	var all []api.VM
	decodeJSON(u.t, u.must("volume list -o json"), &volumes)
	decodeJSON(u.t, u.must("vm list -o json"), &all)
	c := contents{map[string]string{}, map[string][]api.NIC{}}
	for _, v := range volumes {
		c.volumes[v.ID] = api.Key(v.Tenant, v.Name)
	}
	for _, vm := range all {
		c.nics[vm.ID] = vm.NICs
	}
	return c
}

// identities lists each MAC, and each address with its MAC.
func identities(nics []api.NIC) (out []string) {
	for _, n := range nics {
		out = append(out, n.MAC)
		for _, address := range n.Addresses {
			out = append(out, n.MAC+" "+address)
		}
	}
	return out
}

// onNetwork is the identity of a VM's only interface on a network; nil: it has none or several.
func onNetwork(nics []api.NIC, network string) []string {
	if nics = slices.DeleteFunc(slices.Clone(nics), func(n api.NIC) bool { return n.Network != network }); len(nics) == 1 {
		return identities(nics)
	}
	return nil
}
