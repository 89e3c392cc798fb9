//go:build e2e

package cluster_test

import (
	"bytes"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
)

func TestSecondFactorsOutliveARestoredBackup(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	ada := c.enrolled("ada")
	var file bytes.Buffer
	if err := c.nodes[0].Backup(t.Context(), &file, passphrase); err != nil {
		t.Fatal(err)
	}
	whole := file.Bytes()
	if _, err := cluster.VerifyBackup(bytes.NewReader(whole), passphrase); err != nil {
		t.Fatal(err)
	}
	for what, change := range map[string]func([]byte) []byte{
		"damaged": func(body []byte) []byte { return bytes.Replace(body, []byte(`"key":"`), []byte(`"key":"AAAA`), 1) },
		"no ring": func([]byte) []byte { return []byte("[]") },
	} {
		forged := reforged(t, whole, func(kind byte, body []byte) []byte {
			if kind == 'f' {
				return change(body)
			}
			return body
		})
		if _, err := cluster.VerifyBackup(bytes.NewReader(forged), passphrase); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("%s: %v", what, err)
		}
	}
	c.nodes[0].kill()
	n := newNode(t, "n", nil)
	if _, err := cluster.RestoreBackup(t.Context(), n.cfg, bytes.NewReader(whole), passphrase, cluster.RestoreOptions{Name: "n"}); err != nil {
		t.Fatal(err)
	}
	n.open()
	restored := &testCluster{t: t, nodes: []*node{n}}
	restored.ready(n)
	restored.eventually("the second factor opens", func() bool { return opened(n, ada) })
	if again := restored.enrolled("eve"); again.KeyID != ada.KeyID {
		t.Error("the restored cluster has another key")
	}
}
