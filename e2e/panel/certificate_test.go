//go:build e2e

package panel_test

import (
	"os/exec"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestACertificateIsUploadedFromThePanel(t *testing.T) {
	t.Parallel()
	needs(t)
	dir := t.TempDir()
	for _, name := range []string{"own", "other"} {
		cmd := exec.CommandContext(t.Context(), "openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", "-days", "90", "-subj", "/CN=panel",
			"-addext", "subjectAltName=DNS:cloud.example.com", "-keyout", name+".key", "-out", name+".pem")
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("openssl: %v\n%s", err, out)
		}
	}
	browse(t, harness.Start(t, harness.Options{Nodes: 1}), "certificate.mjs", shots(t, "certificate"), "PANEL_FILES="+dir)
}
