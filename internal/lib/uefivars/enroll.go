package uefivars

import (
	"bytes"
	_ "embed"
	"encoding/pem"
	"errors"
	"slices"
)

// docs/dependencies.md has the source and the fingerprints of the certificates.
var (
	//go:embed kek-2023.pem
	kek2023 []byte
	//go:embed db-2023.pem
	db2023 []byte
)

const (
	x509GUID      = "\xa1\x59\xc0\xa5\xe4\x94\xa7\x4a\x87\xb5\xab\x15\x5c\x2b\xf0\x72" // EFI_CERT_X509_GUID
	microsoftGUID = "\xbd\x9a\xfa\x77\x59\x03\x32\x4d\xbd\x60\x28\xf4\xe7\x8f\x78\x4b" // the owner of Microsoft's signatures
)

// Enroll2023 returns a copy of the file that also trusts Microsoft's 2023 KEK and CAs. Other keys and variables stay, and so do
// the timestamps that signed updates are compared with.
func Enroll2023(file []byte) ([]byte, error) {
	s := parse(file)
	kek, db := s.find(idKEK), s.find(idDB)
	if kek == nil || db == nil {
		return nil, errors.New("the variable store has no Secure Boot keys")
	}
	kek.data = slices.Concat(kek.data, missing(kek, kek2023))
	db.data = slices.Concat(db.data, missing(db, db2023))
	return s.encode()
}

// Lacks2023 reports whether a file enforces Secure Boot without one of the certificates that Enroll2023 adds.
func Lacks2023(file []byte) bool {
	s := parse(file)
	return s.find(idPK) != nil && len(missing(s.find(idKEK), kek2023))+len(missing(s.find(idDB), db2023)) > 0
}

// missing returns an EFI_SIGNATURE_LIST for each of the certificates that v, which may be nil, does not contain.
func missing(v *variable, certificates []byte) (lists []byte) {
	const listHeaderBytes = 28
	for block, rest := pem.Decode(certificates); block != nil; block, rest = pem.Decode(rest) {
		if v != nil && bytes.Contains(v.data, block.Bytes) {
			continue
		}
		signature := append([]byte(microsoftGUID), block.Bytes...)
		lists = append(lists, x509GUID...)
		lists = le.AppendUint32(lists, uint32(listHeaderBytes+len(signature)))
		lists = le.AppendUint32(lists, 0) // X.509 lists have no further header
		lists = le.AppendUint32(lists, uint32(len(signature)))
		lists = append(lists, signature...)
	}
	return lists
}
