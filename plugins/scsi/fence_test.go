package scsi_test

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/scsi"
)

// oneFile is the volumes of a pool that has one, on whatever host.
type oneFile struct{}

func (oneFile) Volume(_ context.Context, pool plugins.PoolSpec, _ string) (plugins.Stored, error) {
	return plugins.Stored{Source: plugins.Source{Path: filepath.Join(pool.Path, "volume")}}, nil
}

// oneGuest is the processes of a host since a boot: one, which has every file open.
type oneGuest string

func (g oneGuest) Boot() (string, error)          { return string(g), nil }
func (g oneGuest) Using(string) ([]string, error) { return []string{string(g) + ".1.1"}, nil }
func (g oneGuest) Lives(name string) bool         { return name == string(g)+".1.1" }

const firstBoot, secondBoot = oneGuest("00000001"), oneGuest("00000002")

// fence is what a host has that remembers its keys in a directory.
func (s *san) fence(host, keys string, boot oneGuest) *scsi.Fence {
	return scsi.New(scsi.Config{Dir: keys, Volumes: oneFile{}, Processes: boot,
		Open: func(path string, alone bool) (scsi.Device, error) { return s.at(path).Open(host, alone) }})
}

// guestOf names the guest of a host, which is to be shut out.
func guestOf(t *testing.T, host *scsi.Fence, pool plugins.PoolSpec) []string {
	t.Helper()
	held, err := host.Holders(t.Context(), pool, []string{"volume"})
	if err != nil || len(held["volume"]) != 1 {
		t.Fatalf("held by %v, %v", held, err)
	}
	return held["volume"]
}

// TestAHostIsOutOnceItsLastWriteHasEnded: the disk takes its key before, and another node sees that.
func TestAHostIsOutOnceItsLastWriteHasEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &san{}
		pool := s.pool(t)
		disk := s.at(pool.Device)
		guest := guestOf(t, s.fence("lost", t.TempDir(), firstBoot), pool)
		one, other := s.fence("one", t.TempDir(), firstBoot), s.fence("other", t.TempDir(), firstBoot)
		for _, host := range []*scsi.Fence{one, other} {
			if err := host.CheckFencing(t.Context(), pool); err != nil {
				t.Fatal(err)
			}
		}
		end, err := disk.Begin("lost")
		if err != nil {
			t.Fatal(err)
		}
		began, first := time.Now(), make(chan error, 1)
		go func() { first <- one.ShutOut(t.Context(), pool, nil, guest) }()
		synctest.Wait()
		if disk.Keys()["lost"] != 0 || len(first) != 0 {
			t.Fatalf("while the write lasts the keys are %v", disk.Keys())
		}
		const lasts = 15 * time.Second
		time.AfterFunc(lasts, end)
		hasty, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := other.ShutOut(hasty, pool, nil, guest); err == nil || !strings.Contains(err.Error(), "last writes") {
			t.Errorf("a node that did not take the key says after a second: %v", err)
		}
		if err := other.ShutOut(t.Context(), pool, nil, guest); err != nil || time.Since(began) < lasts {
			t.Errorf("it says after %v that the host is out, %v; its last write took %v", time.Since(began), err, lasts)
		}
		if err := <-first; err != nil {
			t.Error(err)
		}
		for _, host := range []*scsi.Fence{one, other} {
			began := time.Now()
			if err := host.ShutOut(t.Context(), pool, nil, guest); err != nil || time.Since(began) != 0 {
				t.Errorf("who knows waits for %v, %v", time.Since(began), err)
			}
		}
	})
}

// TestAFenceThatNobodyWaitsForTakesNoKey: its task has ended while the disk did not answer, and the
// host may be back. Only a request that the disk has already is carried out.
func TestAFenceThatNobodyWaitsForTakesNoKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for answers := range 6 {
			s := &san{}
			pool := s.pool(t)
			disk, other := s.at(pool.Device), s.fence("other", t.TempDir(), firstBoot)
			guest := guestOf(t, s.fence("lost", t.TempDir(), firstBoot), pool)
			if err := other.CheckFencing(t.Context(), pool); err != nil {
				t.Fatal(err)
			}
			goOn := disk.StandStill(answers)
			within, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := other.ShutOut(within, pool, nil, guest); err == nil {
				t.Errorf("after %d answers it is done", answers)
			}
			cancel()
			preempting := answers == 5
			goOn()
			synctest.Wait()
			if err := disk.Write("lost"); (err != nil) != preempting {
				t.Errorf("the disk goes on after %d answers, and says to the host that is back: %v", answers, err)
			}
			if err := disk.Write("third"); (err != nil) != (answers >= 3) {
				t.Errorf("the disk goes on after %d answers, and says to a host without a key: %v", answers, err)
			}
			if err := other.ShutOut(within, pool, nil, guest); err == nil {
				t.Error("who waits no more is told that it is done")
			}
			synctest.Wait()
			if lost := disk.Keys()["lost"]; (lost == 0) != preempting {
				t.Errorf("after %d answers, and once more for nobody, the host has the key %x", answers, lost)
			}
		}
	})
}

// TestAHostThatStartsWithAnotherPortWritesOn: the disk lists its key, and knows it by the old port.
func TestAHostThatStartsWithAnotherPortWritesOn(t *testing.T) {
	t.Parallel()
	for _, reserved := range []bool{false, true} {
		s, keys := &san{}, t.TempDir()
		pool := s.pool(t)
		disk, other := s.at(pool.Device), s.fence("other", t.TempDir(), firstBoot)
		healthy, lost := s.fence("healthy", keys, firstBoot), guestOf(t, s.fence("lost", t.TempDir(), firstBoot), pool)
		disk.Mount("healthy", true)
		guestOf(t, healthy, pool)
		shutOut := func() {
			t.Helper()
			if err := other.ShutOut(t.Context(), pool, nil, lost); err != nil {
				t.Fatal(err)
			}
		}
		if reserved {
			shutOut()
		}
		disk.Reconnect("healthy")
		want := "not registered on one of its paths"
		if reserved {
			want = "was fenced on at least one path"
		}
		if err := healthy.CheckFencing(t.Context(), pool); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("reserved %v: its guest could lose the disk: got %v, want %q", reserved, err, want)
		}
		if err := healthy.Enter(t.Context(), pool); (err != nil) != reserved {
			t.Errorf("reserved %v: it may use the disk: %v", reserved, err)
		}
		healthy = s.fence("healthy", keys, secondBoot)
		disk.Mount("healthy", !reserved) // a file system that cannot write is not mounted
		if err := healthy.Enter(t.Context(), pool); err != nil {
			t.Errorf("reserved %v: after its start: %v", reserved, err)
		}
		disk.Mount("healthy", true)
		guest := guestOf(t, healthy, pool)
		shutOut()
		if err := disk.Write("healthy"); err != nil {
			t.Errorf("reserved %v: another host was shut out, and this one with it: %v", reserved, err)
		}
		if err := other.ShutOut(t.Context(), pool, nil, guest); err != nil || disk.Write("healthy") == nil || disk.Write("healthy") == nil {
			t.Errorf("reserved %v: it is lost, and writes: %v", reserved, err)
		}
	}
}
