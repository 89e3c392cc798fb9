package uefivars

import (
	"bytes"
	"crypto/sha1"
	"encoding/pem"
	"fmt"
	"slices"
	"testing"
)

const idBoot = globalGUID + "B\x00\x00\x00"

// fileWith builds a store of that size, in which each variable has the value "old". Other data follows the store.
func fileWith(size int, ids ...string) []byte {
	file := make([]byte, 100)
	file[volumeHeaderLengthAt] = 72
	le.PutUint32(file[72+storeSizeAt:], uint32(size-72))
	for _, id := range ids {
		file = slices.Concat(file, []byte{0xaa, 0x55, stateAdded}, make([]byte, 33))
		file = le.AppendUint32(file, uint32(len(id)-16))
		file = le.AppendUint32(file, 3)
		file = append(file, id+"old"...)
		file = append(file, bytes.Repeat([]byte(erased), -len(file)&3)...)
	}
	return slices.Concat(file, bytes.Repeat([]byte(erased), size-len(file)), []byte("spare"))
}

func TestTheCertificatesHaveMicrosoftsPublishedFingerprints(t *testing.T) {
	var got []string
	for block, rest := pem.Decode(slices.Concat(kek2023, db2023)); block != nil; block, rest = pem.Decode(rest) {
		got = append(got, fmt.Sprintf("%x", sha1.Sum(block.Bytes)))
	}
	want := []string{
		"459ab6fb5e284d272d5e3e6abc8ed663829d632b", "45a0fa32604773c82433c3b7d59e7466b3ac0c67",
		"b5eeb4a6706048073f0ed296e7f580a790b59eaa", "3fb39e2b8bd183bf9e4594e72183ca60afcd4277",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestEnrollmentKeepsEverythingElse(t *testing.T) {
	old := fileWith(8192, idDB, idKEK, idPK, idBoot)
	file, err := Enroll2023(old)
	if err != nil || !Lacks2023(old) || Lacks2023(file) || !bytes.HasSuffix(file, []byte("spare")) {
		t.Fatalf("certificates are missing before: %v, after: %v; %v", Lacks2023(old), Lacks2023(file), err)
	}
	for _, id := range []string{idDB, idKEK, idPK, idBoot} {
		if v := parse(file).find(id); v == nil || !bytes.HasPrefix(v.data, []byte("old")) {
			t.Errorf("%q lost its value", id)
		}
	}
}

func TestEnrollmentRefusesUnusableStores(t *testing.T) {
	damaged := fileWith(8192, idDB, idKEK, idPK)
	damaged[4000] = 0xfe
	for name, file := range map[string][]byte{
		"empty": nil, "without keys": fileWith(8192, idBoot), "full": fileWith(1024, idDB, idKEK, idPK),
		"truncated": damaged[:2000], "damaged": damaged,
	} {
		if _, err := Enroll2023(file); err == nil {
			t.Errorf("a store that is %s is accepted", name)
		}
	}
}

func FuzzEnroll2023(f *testing.F) {
	f.Add(fileWith(8192, idDB, idKEK, idPK, idBoot))
	f.Fuzz(func(t *testing.T, old []byte) {
		file, err := Enroll2023(old)
		if err != nil {
			return
		}
		if again, err := Enroll2023(file); err != nil || len(file) != len(old) || !bytes.Equal(again, file) {
			t.Errorf("the size changed, or a second enrollment changes the file: %v", err)
		}
	})
}
