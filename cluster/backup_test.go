package cluster_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"testing"

	"filippo.io/age"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

const passphrase = "canary correct horse battery"

func TestABackupBecomesANewClusterThatOthersJoin(t *testing.T) {
	t.Parallel()
	c := start(t, 3, nil)
	for i := range 30 {
		c.must(c.nodes[i%3], tenant(fmt.Sprint("t", i)))
	}
	var file bytes.Buffer
	if err := c.follower().Backup(t.Context(), &file, passphrase); err != nil {
		t.Fatal(err)
	}
	info, err := cluster.VerifyBackup(bytes.NewReader(file.Bytes()), passphrase)
	if err != nil || info.Records < 30 || info.ClusterID != c.nodes[0].ClusterID() {
		t.Fatalf("verify: %+v %v", info, err)
	}
	for _, n := range c.nodes {
		n.kill()
	}
	restored := &testCluster{t: t}
	first := newNode(t, "new1", nil)
	if _, err := cluster.RestoreBackup(t.Context(), first.cfg, &file, passphrase, cluster.RestoreOptions{Name: "new1"}); err != nil {
		t.Fatalf("restore: %v", err)
	}
	first.open()
	restored.nodes = []*node{first}
	restored.ready(first)
	restored.must(first, tenant("after"))
	for i := range 30 {
		if fsm.Tenants.Get(first.State().Read(), fmt.Sprint("t", i)) == nil {
			t.Fatalf("t%d is gone", i)
		}
	}
	second := newNode(t, "new2", nil)
	restored.join(second, true)
	restored.converged(first, second)
	for _, n := range restored.nodes {
		restored.eventually("the journal verifies on "+n.name, func() bool {
			v, err := n.VerifyJournal(t.Context(), nil)
			return err == nil && v.Records > info.Records
		})
	}
	for _, old := range c.nodes {
		if fsm.Nodes.Get(first.State().Read(), old.name) != nil {
			t.Fatal("a former node is still a member")
		}
	}
}

// reforged opens a backup, lets a test change its frames, and closes it again as
// one that is whole: checksum and encryption are right.
func reforged(t *testing.T, file []byte, change func(kind byte, body []byte) []byte) []byte {
	t.Helper()
	identity, err := age.NewScryptIdentity(passphrase)
	if err != nil {
		t.Fatal(err)
	}
	plain, err := age.Decrypt(bytes.NewReader(file), identity)
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(plain)
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.IndexByte(content, '\n') + 1 // behind the magic
	forged := bytes.Clone(content[:at])
	frame := func(kind byte, body []byte) {
		forged = append(binary.BigEndian.AppendUint32(append(forged, kind), uint32(len(body))), body...)
	}
	for at < len(content) {
		kind, size := content[at], int(binary.BigEndian.Uint32(content[at+1:]))
		body := bytes.Clone(content[at+5 : at+5+size])
		at += 5 + size
		if kind == 'e' {
			sum := sha256.Sum256(forged)
			body = sum[:]
		} else if body = change(kind, body); body == nil {
			continue
		}
		frame(kind, body)
	}
	recipient, err := age.NewScryptRecipient(passphrase)
	if err != nil {
		t.Fatal(err)
	}
	recipient.SetWorkFactor(10)
	var out bytes.Buffer
	w, err := age.Encrypt(&out, recipient)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = w.Write(forged); err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}
