package api

import (
	"fmt"
	"time"
)

// Bounds of a checkpoint, in bytes.
const (
	checkpointCertificateMax = 8 << 10
	checkpointSignatureMax   = 256
)

// Checkpoint is one node's word, signed with the key of its certificate, on the
// journal up to an index: whoever alters the journal afterwards has to forge, or
// to leave out, the words of all nodes that have signed since. Its name is the
// node's.
type Checkpoint struct {
	Meta
	Index       uint64    `json:"index"`       // of the last record that it covers
	Hash        Hash      `json:"hash"`        // of that record
	Time        time.Time `json:"time"`        // by the node's clock
	Certificate []byte    `json:"certificate"` // of the node, DER
	Signature   []byte    `json:"signature"`   // ECDSA over SHA-256 of Message, ASN.1
}

// Validate implements Object.
func (c *Checkpoint) Validate() error {
	var p problems
	c.check(&p, false)
	if c.Index == 0 {
		p.add("index", "is missing").Allow("that of a record")
	}
	if n := len(c.Certificate); n == 0 || n > checkpointCertificateMax {
		p.add("certificate", "has %d bytes", n).Allow("1 to %d", checkpointCertificateMax)
	}
	if n := len(c.Signature); n == 0 || n > checkpointSignatureMax {
		p.add("signature", "has %d bytes", n).Allow("1 to %d", checkpointSignatureMax)
	}
	return p.err()
}

// Message is what the node of that ID signs. It is frozen.
func (c *Checkpoint) Message(clusterID, nodeID string) []byte {
	return fmt.Appendf(nil, "debvisor checkpoint 1\ncluster %s\nnode %s\nindex %d\nhash %s\ntime %s\n",
		clusterID, nodeID, c.Index, c.Hash, c.Time.UTC().Format(time.RFC3339Nano))
}

// LedgerReport is what verifying files of the journal found in order.
type LedgerReport struct {
	ClusterID   string   `json:"cluster_id"`
	Files       int      `json:"files"`
	Records     uint64   `json:"records"`
	After       uint64   `json:"after"` // index of the last record before the first file
	Last        uint64   `json:"last"`  // index of the last record
	Head        Hash     `json:"head"`  // its hash
	Checkpoints int      `json:"checkpoints"`
	Signers     []string `json:"signers"` // IDs of the nodes that have signed
	Covered     uint64   `json:"covered"` // the latest signatures of two nodes reach at least to here; of the only one, where there is one
	CA          Hash     `json:"ca"`      // SHA-256 of the CA's certificate by which signatures were judged
	CAGiven     bool     `json:"ca_given"`

	Redacted     uint64 `json:"redacted"`               // number of records without their confidential values
	LastRedacted uint64 `json:"last_redacted,omitzero"` // up to this index, the chain relies on the node that wrote the file
}
