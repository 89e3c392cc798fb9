//go:build linux

package cli

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"

	"aead.dev/minisign"

	"github.com/debvisor/debvisor/api"
)

func TestACatalogIsBuiltSignedAndImported(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	dir := t.TempDir()
	writeIn(t, dir, "wall@1.0.hcl", `firewall "wall" {}`)
	u.says("catalog build --name corp --serial 7 -o json "+dir, `"serial": 7`)
	index, err := os.ReadFile(filepath.Join(dir, "index.json"))
	if err != nil {
		t.Fatal(err)
	}
	public, private, err := minisign.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	writeIn(t, dir, "index.json.minisig", string(minisign.Sign(private, index)))
	u.must("catalog create corp --keys " + public.String())
	u.withNewKey("operator --role operator").exits(statusOf(api.Errorf(api.CodeForbidden, "refused")), "catalog import "+dir)
	u.must("catalog import " + dir)
	u.says("catalog list -o json", `"serial": 7`, `"builtin": true`)
	u.says("app search wall", "corp/wall")

	invalid := statusOf(api.Errorf(api.CodeInvalid, "refused"))
	writeIn(t, dir, "wall@1.0.hcl", `firewall "other" {}`)
	u.exits(invalid, "catalog build "+dir, "wall@1.0")
	writeIn(t, dir, "index.json", string(index)+" ")
	u.exits(invalid, "catalog import corp "+dir, "signature")
	u.must("catalog delete corp")
	u.says("app search wall -o json", "[]")
}
