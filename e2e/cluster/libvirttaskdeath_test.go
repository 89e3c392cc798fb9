//go:build e2e

package cluster_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const countsFrom = 400001 // sector of the first number that countOn writes

// underway is something that was asked for: whether it has come to where it is to be broken
// off, and whether it is done.
type underway struct{ midway, done func() bool }

// interrupted asks for something, and kills the guest's node, the leader, or both in the midst
// of it. It is done all the same. What was done before they were killed is asked for again.
func (g *counting) interrupted(t *testing.T, victims string, ask func(try int) underway) {
	t.Helper()
	for try := 1; try <= awayTries; try++ {
		began := time.Now()
		u := ask(try)
		harness.Until(t, time.Minute, "it is under way", func() (bool, string) { return u.midway() || u.done(), "nobody has begun" })
		if u.done() {
			continue
		}
		var nodes []*harness.Node
		if strings.Contains(victims, "leader") {
			nodes = append(nodes, g.Leader())
		}
		if strings.Contains(victims, "node") {
			nodes = append(nodes, g.Node(g.vm.Owner))
		}
		late := false
		g.reviveAfter(t, func() { late = u.done() }, nodes...)
		harness.Until(t, 3*time.Minute, "it is done", func() (bool, string) { return u.done(), "it is not" })
		if !late {
			t.Logf("done %v after it was asked for, with try %d", time.Since(began).Round(time.Millisecond), try)
			return
		}
	}
	t.Fatalf("%d times it was done before the %s was killed", awayTries, victims)
}

// taskFrom is a task that is midway once it has come so far. It has to succeed.
func (g *counting) taskFrom(t *testing.T, percent int, task *api.Task, err error) underway {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	look := func() *api.Task {
		is, err := g.task(t, task.Name)
		if err != nil {
			return task // nobody answers
		}
		if is.Ended() && is.State != api.TaskDone {
			t.Fatalf("%s is %s at attempt %d: %v", is.Verb, is.State, is.Attempt, is.Error)
		}
		return is
	}
	return underway{
		midway: func() bool { is := look(); return is.Step != "" && is.Percent >= percent },
		done:   func() bool { return look().Ended() },
	}
}

// diskMoves moves the guest's disk from one pool to another and back, until somebody was killed
// meanwhile, and to that pool in the end.
func (g *counting) diskMoves(t *testing.T, victims string, percent int, pool string) {
	t.Helper()
	g.interrupted(t, victims, func(int) underway {
		to := map[string]string{"local": "everywhere", "everywhere": "local"}[g.disk(t).Pool]
		task, err := g.conn.MoveVolume(t.Context(), api.DefaultTenant, "web-root", to)
		return g.taskFrom(t, percent, task, err)
	})
	if g.disk(t).Pool != pool {
		g.Must("volume", "move", "web-root", "--pool", pool)
	}
	g.nothingIsLeft(t, pool)
}

func (g *counting) disk(t *testing.T) *api.Volume {
	t.Helper()
	volume, _, err := client.Resource[api.Volume](g.conn, api.KindVolume).Get(t.Context(), api.DefaultTenant, "web-root", client.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return volume
}

// nothingIsLeft checks that the guest goes on with one disk, in that pool, which is not being
// copied any more, and that no pool has another volume, or a file that was not finished.
func (g *counting) nothingIsLeft(t *testing.T, pool string) {
	t.Helper()
	g.counts(t)
	image, _, err := client.Resource[api.Image](g.conn, api.KindImage).Get(t.Context(), api.DefaultTenant, "tiny", client.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	disk := g.disk(t)
	at := map[string]string{"local": "/pools/local/volumes/", "everywhere": "/shared/volumes/"}[pool] + disk.ID
	harness.Until(t, time.Minute, "nothing but the guest's disk is there", func() (bool, string) {
		files := slices.DeleteFunc(g.inPools(t), func(file string) bool { return strings.Contains(file, "/images/"+image.ID) })
		return len(files) == 1 && strings.Contains(files[0], at), strings.Join(files, " ")
	})
	daemon := g.daemon(g.owner())
	domain, err := daemon.DomainLookupByUUID(libvirt.UUID(uuid.MustParse(g.vm.Name)))
	if err != nil {
		t.Fatal(err)
	}
	if text, err := daemon.DomainGetXMLDesc(domain, 0); err != nil || strings.Contains(text, "<mirror") || !strings.Contains(text, at) {
		t.Errorf("the disk is still being copied, or another one: %v\n%s", err, text)
	}
	g.expect(fmt.Sprintf(compareDisk, g.last), "DISK-WHOLE")
}

// dataFiles finds the files of all nodes whose name has the word. It omits the nodes' records of their disks.
func (g *counting) dataFiles(t *testing.T, word string) []string {
	t.Helper()
	return slices.DeleteFunc(filesNamed(t, g.Dir, word), func(file string) bool {
		return strings.Contains(file, "/disk-records/")
	})
}

// inPools are the files in all pools of all nodes.
func (g *counting) inPools(t *testing.T) []string {
	t.Helper()
	return slices.DeleteFunc(g.dataFiles(t, "."), func(file string) bool {
		return !slices.Contains([]string{"volumes", "images", "bases"}, filepath.Base(filepath.Dir(file)))
	})
}

// halfMade reports whether somebody writes a file of that kind, which is not complete.
func (g *counting) halfMade(t *testing.T, kind string) bool {
	t.Helper()
	return slices.ContainsFunc(g.inPools(t), func(file string) bool {
		return strings.Contains(file, "/"+kind+"/.new-") && filepath.Ext(file) == "."+api.FormatQCOW2
	})
}

// kept takes a snapshot of the guest with its memory, and makes a clone and a template of the
// disk as it was then. Each time somebody is killed.
func (g *counting) kept(t *testing.T) {
	g.interrupted(t, "node and leader", func(try int) underway {
		if try > 1 {
			g.Must("vm", "snapshot", "delete", "web", "kept", "--yes")
		}
		g.counts(t)
		action, err := g.conn.TakeSnapshot(t.Context(), api.DefaultTenant, "web", api.SnapshotArgs{Name: "kept", Memory: true})
		if err != nil {
			t.Fatal(err)
		}
		return g.taskFrom(t, 10, action.Task, nil)
	})
	then := g.last
	if all := g.snapshotsOf(t, "web"); len(all) != 1 || !all[0].Memory || all[0].SizeBytes == 0 {
		t.Errorf("the guest has the snapshots %+v", all)
	}
	volumes := client.Resource[api.Volume](g.conn, api.KindVolume)
	g.interrupted(t, "node", func(try int) underway {
		clone, err := volumes.Put(t.Context(), &api.Volume{Meta: api.Meta{Name: fmt.Sprint("copy", try)}, Pool: "local", Source: "web-root", Clone: api.CloneFull, Snapshot: "web.kept"})
		if err != nil {
			t.Fatal(err)
		}
		return underway{
			midway: func() bool { return g.halfMade(t, "volumes") },
			done:   func() bool { return g.replicaReady(t, clone.ID) },
		}
	})
	g.interrupted(t, "leader", func(try int) underway {
		task, err := g.conn.TemplateVM(t.Context(), api.DefaultTenant, "web", api.TemplateArgs{Image: fmt.Sprint("golden", try), Snapshot: "kept"})
		u := g.taskFrom(t, 1, task, err)
		u.midway = func() bool { return g.halfMade(t, "images") }
		return u
	})
	g.copiesHold(t, then)
	g.nothingIsLeft(t, "local")
}

func (g *counting) replicaReady(t *testing.T, id string) bool {
	t.Helper()
	all, err := client.Resource[api.Replica](g.conn, api.KindReplica).All(t.Context(), client.ListOptions{ReadOptions: client.ReadOptions{Stale: true}})
	return err == nil && slices.ContainsFunc(all.Items, func(r api.Replica) bool { return r.OfID == id && r.State == api.ReplicaReady })
}

// copiesHold checks that all clones and templates have the guest's numbers, and deletes them.
func (g *counting) copiesHold(t *testing.T, last int) {
	t.Helper()
	copies := map[string]string{} // kind and name by ID
	volumes, err := client.Resource[api.Volume](g.conn, api.KindVolume).All(t.Context(), client.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range volumes.Items {
		if v.Source != "" {
			copies[v.ID] = "volume " + v.Name
		}
	}
	images, err := client.Resource[api.Image](g.conn, api.KindImage).All(t.Context(), client.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range images.Items {
		if i.Name != "tiny" {
			copies[i.ID] = "image " + i.Name
		}
	}
	for id, what := range copies {
		files := g.dataFiles(t, id)
		if len(files) == 0 {
			t.Errorf("%s has no file", what)
		}
		for _, file := range files {
			holdsNumbers(t, file, countsFrom, last)
		}
		kind, name, _ := strings.Cut(what, " ")
		g.Must(kind, "delete", name, "--yes")
	}
	if len(copies) < 2 {
		t.Errorf("the copies are %v, want a clone and a template", copies)
	}
}

// holdsNumbers checks that a disk has one number after the other, each in a sector of its own,
// from that sector on. A guest may have the disk.
func holdsNumbers(t *testing.T, file string, sector, last int) {
	t.Helper()
	raw := filepath.Join(t.TempDir(), "raw")
	if out, err := exec.CommandContext(t.Context(), "qemu-img", "convert", "-U", "-O", "raw", file, raw).CombinedOutput(); err != nil {
		t.Errorf("%s cannot be read: %v: %s", file, err, out)
		return
	}
	f, err := os.Open(raw)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	want := numbered(last)
	got := make([]byte, len(want))
	if _, err := f.ReadAt(got, int64(512*sector)); err != nil {
		t.Fatal(err)
	}
	for n := 0; n < len(want); n += 512 {
		if !bytes.Equal(got[n:n+512], want[n:n+512]) {
			t.Errorf("%s has %q in the place of %d of %d numbers", file, bytes.TrimRight(got[n:n+512], "\x00"), n/512+1, last)
			return
		}
	}
}

// numbered is such sectors.
func numbered(last int) []byte {
	out := make([]byte, 512*last)
	for n := range last {
		copy(out[512*n:], fmt.Sprintln(n+1))
	}
	return out
}

// putBack goes back to the snapshot, and kills the guest's node and the leader while its memory
// is being put back. What the guest did since is gone, from there and from its disk.
func (g *counting) putBack(t *testing.T) {
	const look = "echo 3 >/proc/sys/vm/drop_caches; echo has-$(dd if=/dev/vda bs=512 skip=399999 count=1 2>/dev/null | head -c 5)-$(cat /tmp/thought)-"
	g.interrupted(t, "node and leader", func(int) underway {
		g.asksVM("web", "echo now >/tmp/thought; echo later | dd of=/dev/vda bs=512 seek=399999 conv=sync,fsync 2>/dev/null; "+look, "has-later-now-")
		action, err := g.conn.RevertSnapshotWith(t.Context(), api.DefaultTenant, "web", api.SnapshotRevertArgs{Name: "kept"}, false)
		if err != nil {
			t.Fatal(err)
		}
		return g.taskFrom(t, 80, action.Task, nil)
	})
	g.vm = waitRunning(t, g.conn, "web", time.Minute)
	g.asksVM("web", look, "has---")
	g.onConsole(false, "", func(seen string) bool { return len(wroteLine.FindAllString(seen, 2)) == 2 }) // it counts on
	if all := g.snapshotsOf(t, "web"); len(all) != 1 {
		t.Errorf("the guest has the snapshots %+v", all)
	}
}
