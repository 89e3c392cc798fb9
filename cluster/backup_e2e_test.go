//go:build e2e

package cluster_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
)

func TestADamagedBackupIsRefusedAndLeavesNothing(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	c.must(c.nodes[0], tenant("x"))
	if err := c.nodes[0].Backup(t.Context(), &bytes.Buffer{}, "short"); api.CodeOf(err) != api.CodeInvalid {
		t.Fatalf("a short passphrase: %v", err)
	}
	var file bytes.Buffer
	if err := c.nodes[0].Backup(t.Context(), &file, passphrase); err != nil {
		t.Fatal(err)
	}
	whole := file.Bytes()
	flipped := bytes.Clone(whole)
	flipped[len(flipped)/2] ^= 1
	for name, content := range map[string][]byte{"flipped": flipped, "cut": whole[:len(whole)*2/3], "empty": nil, "text": []byte("hello")} {
		if _, err := cluster.VerifyBackup(bytes.NewReader(content), passphrase); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("verify %s: %v", name, err)
		}
		n := newNode(t, "n", nil)
		if _, err := cluster.RestoreBackup(t.Context(), n.cfg, bytes.NewReader(content), passphrase, cluster.RestoreOptions{Name: "n"}); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("restore %s: %v", name, err)
		}
		if _, err := cluster.ReadIdentity(n.cfg.DataDir); api.CodeOf(err) != api.CodeNotFound {
			t.Errorf("after %s the directory holds a node: %v", name, err)
		}
		if _, err := cluster.RestoreBackup(t.Context(), n.cfg, bytes.NewReader(whole), passphrase, cluster.RestoreOptions{Name: "n"}); err != nil {
			t.Errorf("the good file after %s: %v", name, err)
		}
	}
	if _, err := cluster.VerifyBackup(bytes.NewReader(whole), "another passphrase"); api.CodeOf(err) != api.CodeInvalid {
		t.Errorf("wrong passphrase: %v", err)
	}
}

// Whoever knows the passphrase can make a backup that opens. Its journal must still
// be the one that leads to its state.
func TestABackupWhoseJournalWasAlteredIsRefused(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	for i := range 5 {
		c.must(c.nodes[0], tenant(fmt.Sprint("t", i)))
	}
	var file bytes.Buffer
	if err := c.nodes[0].Backup(t.Context(), &file, passphrase); err != nil {
		t.Fatal(err)
	}
	info, err := cluster.VerifyBackup(bytes.NewReader(file.Bytes()), passphrase)
	if err != nil || info.Records < 6 {
		t.Fatalf("%+v, %v", info, err)
	}
	for what, change := range map[string]func(record uint64, body []byte) []byte{
		"as it was":        func(_ uint64, body []byte) []byte { return body },
		"a record changed": func(n uint64, body []byte) []byte { return bytes.Replace(body, []byte(`"t3"`), []byte(`"x3"`), 1) },
		"a record gone": func(n uint64, body []byte) []byte {
			if n == 3 {
				return nil
			}
			return body
		},
		"its end gone": func(n uint64, body []byte) []byte {
			if n == info.Records {
				return nil
			}
			return body
		},
	} {
		record := uint64(0)
		forged := reforged(t, file.Bytes(), func(kind byte, body []byte) []byte {
			if kind != 'j' {
				return body
			}
			record++
			return change(record, body)
		})
		_, verified := cluster.VerifyBackup(bytes.NewReader(forged), passphrase)
		n := newNode(t, "n", nil)
		_, restored := cluster.RestoreBackup(t.Context(), n.cfg, bytes.NewReader(forged), passphrase, cluster.RestoreOptions{Name: "n"})
		if what == "as it was" {
			if verified != nil || restored != nil {
				t.Errorf("%s: verify %v, restore %v", what, verified, restored)
			}
			continue
		}
		if api.CodeOf(verified) != api.CodeInvalid || restored == nil {
			t.Errorf("%s: verify %v, restore %v, want both refused", what, verified, restored)
		}
		if _, err := cluster.ReadIdentity(n.cfg.DataDir); api.CodeOf(err) != api.CodeNotFound {
			t.Errorf("%s: the directory holds a node: %v", what, err)
		}
	}
}
