package diskrecord_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/agent/internal/diskrecord"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func (w *world) join(name string, id int) {
	hash := fmt.Sprintf("%064d", id)
	w.do(fsm.CreateToken.Entry(fsm.TokenCreate{Name: name, Hash: hash, Expires: w.now.Add(time.Minute)}))
	w.do(fsm.JoinNode.Entry(fsm.NodeJoin{ID: uuid(id), Name: name, Address: "127.0.0.1:2", TokenHash: hash}))
	w.register(uuid(id))
	w.work()
}

func (w *world) confirm(lost ...string) {
	w.do(fsm.ConfirmRestore.Entry(fsm.RestoreConfirm{Lost: lost}))
}

func (w *world) expectWait(when string, want bool) {
	w.Helper()
	if why := w.Hold(w.vm("db").ID); (why != "") != want {
		w.Fatalf("%s: got %q, want a wait: %t", when, why, want)
	}
}

func TestAVMWaitsForEveryFormerHost(t *testing.T) {
	t.Parallel()
	returns := func(name, former string) step {
		return func(w *world) {
			w.join(name, 12)
			w.expectWait("before its report", true)
			w.do(fsm.ReportRestore.Entry(fsm.RestoreReport{Node: name, Epoch: 1, Former: former}))
		}
	}
	for name, end := range map[string]step{
		"it returns":                  returns("node2", "node2"),
		"it returns under a new name": returns("renamed", "node2"),
		"it is lost":                  func(w *world) { w.confirm("node2") },
		"a blank host takes its name": func(w *world) {
			returns("node2", "")(w)
			w.expectWait("without its records", true)
			w.confirm()
		},
		"a confirmation comes before its report": func(w *world) {
			w.join("node2", 12)
			w.confirm()
			w.expectWait("before its report", true)
			w.do(fsm.ReportRestore.Entry(fsm.RestoreReport{Node: "node2", Epoch: 1}))
		},
	} {
		for _, inBackup := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/in the backup: %t", name, inBackup), func(t *testing.T) {
				t.Parallel()
				w := newWorld(t, fsm.VersionMax)
				backup := len(w.log)
				w.join("node2", 11)
				if inBackup {
					backup = len(w.log)
				}
				for range 2 { // a repeated restore must not forget the host
					w.rewind(backup, false)
					w.work()
					w.expectWait("without the host", true)
				}
				if fsm.CaptureRefusal(w.view(), w.vm("db")) == nil {
					t.Error("disks that may be outdated can be backed up")
				}
				w.create("new", "")
				if why := w.Hold(w.vm("new").ID); why != "" {
					t.Errorf("a new VM %s", why)
				}
				end(w)
				w.expectWait("in the end", false)
			})
		}
	}
}

func TestTheTrashWaitsForEveryFormerHost(t *testing.T) {
	t.Parallel()
	w := newWorld(t, fsm.VersionMax)
	w.join("node2", 11)
	w.deleteDB()
	w.rewind(len(w.log), false)
	w.work()
	item := slices.Collect(fsm.Trash.All(w.view()))[0]
	if !fsm.TrashInUse(w.view(), item) {
		t.Error("an item may expire before all hosts have reported")
	}
	w.confirm("node2")
	if fsm.TrashInUse(w.view(), item) {
		t.Error("the item never expires")
	}
}

// restoreAfterFirstRelease leaves only what release 1.0.0 keeps of the VM db, restores, and activates the newest version.
func (w *world) restoreAfterFirstRelease(backup int) {
	raw, err := json.Marshal(map[string]any{"gen": 1, "volumes": w.volumeIDs()})
	w.check(err)
	path := filepath.Join(w.dir, "guests", w.vm("db").ID+".json")
	w.check(os.Mkdir(filepath.Dir(path), 0o700))
	w.check(os.WriteFile(path, raw, 0o600))
	w.check(os.Chtimes(path, w.now, w.now))
	w.check(os.RemoveAll(filepath.Join(w.dir, "disk-records")))
	w.rewind(backup, false)
	w.check(os.Remove(path)) // the agent evicts the guest, and restarts
	w.Keeper = diskrecord.Open(node{w})
	w.work()
	if w.vm("db") != nil {
		w.expectWait("before the activation", true)
	}
	w.activate()
}

func (w *world) volumeIDs() (ids []string) {
	for _, d := range w.vm("db").Disks {
		ids = append(ids, w.volume(d.Volume).ID)
	}
	return ids
}

func TestTheGuestsOfTheFirstReleaseLeadToTheirDisks(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"disk replaced", "disk added", "nothing"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 3)
			backup := len(w.log)
			for _, do := range changes[name].after {
				do(w)
			}
			want := w.volumeIDs()
			w.restoreAfterFirstRelease(backup)
			w.expectWait("before the confirmation", true)
			w.confirm()
			if name != "nothing" {
				w.expectWait("before the adoption", true)
				w.do(w.adoption(w.vm("db").ID, api.AdoptDisksArgs{}))
				w.work()
			}
			w.expectWait("in the end", false)
			if got := w.volumeIDs(); !slices.Equal(got, want) || !fsm.DisksIntact(w.view(), w.vm("db")) {
				t.Errorf("got %v, want %v", w.disks("db"), want)
			}
		})
	}
}

func TestAVolumeThatTheFirstReleaseTookFromTheTrashIsKept(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3)
	w.deleteDB()
	backup := len(w.log)
	w.undeleteDB()
	w.restoreAfterFirstRelease(backup)
	w.confirm()
	w.emptyTrash()
	if len(w.files) != 1 || len(fsm.UnknownVolumes(w.view())) != 1 {
		t.Errorf("got the files %v, and %v as unknown", w.files, fsm.UnknownVolumes(w.view()))
	}
}

func TestOnlyAZoneThatMayHaveBeenSignedNeedsACheck(t *testing.T) {
	t.Parallel()
	for _, signed := range []bool{false, true} {
		w := newWorld(t, fsm.VersionMax)
		w.must(fsm.DNSZones.Put(&api.DNSZone{Meta: owned("shop"), Domain: "example.com"}))
		backup := len(w.log)
		if signed {
			w.signZone()
		}
		w.work()
		w.rewind(backup, false)
		w.work()
		if got := fsm.DNSStates.Get(w.view(), "example.com").DSUnchecked; got != signed {
			t.Errorf("signed after the backup: %t, needs a check: %t", signed, got)
		}
	}
}

func (w *world) signZone() {
	zone := *fsm.DNSZones.Get(w.view(), "default/shop")
	zone.DNSSEC = true
	w.must(fsm.DNSZones.Put(&zone))
	w.do(fsm.AddDNSKey.Entry(fsm.DNSKeyAddition{Domain: zone.Domain, PublicKey: slices.Repeat([]byte{1}, 64),
		PrivateKey: fsm.Sealed{Ciphertext: []byte("sealed"), DataKey: []byte("key"), KeyID: "k1"}}))
}
