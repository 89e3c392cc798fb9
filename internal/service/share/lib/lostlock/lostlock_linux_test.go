package lostlock_test

import (
	"os"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/debvisor/debvisor/internal/service/share/lib/lostlock"
)

func TestOnlyLockedWritableFilesOnNFS4AreRead(t *testing.T) {
	t.Parallel()
	const lock = "lock:\t1: OFDLCK ADVISORY  READ -1 00:2f:13 100 101\n"
	file := func(flags, mount, locks string) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte("pos:\t0\nflags:\t" + flags + "\nmnt_id:\t" + mount + "\nino:\t13\n" + locks)}
	}
	got, err := lostlock.Descriptors(fstest.MapFS{
		"mountinfo": {Data: []byte("20 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 20 0:47 / /mnt/nas rw - nfs4 nas:/ rw,vers=4.2\n")},
		"fdinfo/3":  file("02140002", "20", lock), // a local disk
		"fdinfo/4":  file("02140000", "30", lock), // an ISO
		"fdinfo/5":  file("02100002", "30", ""),
		"fdinfo/6":  {}, // closed meanwhile
		"fdinfo/9":  file("02140002", "30", lock),
	})
	if err != nil || !slices.Equal(got, []int{9}) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestAProcessWithoutNFSHasLostNothing(t *testing.T) {
	t.Parallel()
	if lost, err := lostlock.Check(os.Getpid()); lost || err != nil {
		t.Errorf("got %t, %v", lost, err)
	}
}
