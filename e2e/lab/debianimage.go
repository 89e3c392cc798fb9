package lab

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"path/filepath"
	"testing"
)

//go:embed debian-image.sh
var debianImageScript string

// DebianImage returns the path of a qcow2 image of 2 GiB: Debian 13 with systemd, cloud-init, the guest agent, nginx and
// PostgreSQL, and without package sources. It boots with BIOS.
//
// The package "probe" (source "probe-source") is installed in version 1.0, and /root/probe_1.1.deb upgrades it. Of the
// package "removed", only a configuration file is left.
func DebianImage(t testing.TB) string {
	t.Helper()
	return debianImage(t, "apps")
}

// PlainDebianImage is like a published cloud image: it has cloud-init, netplan, systemd-resolved and an SSH server, and Ubuntu's
// group "admin". The guest agent is not installed, but apt finds it in a repository on the disk.
func PlainDebianImage(t testing.TB) string {
	t.Helper()
	return debianImage(t, "plain")
}

func debianImage(t testing.TB, variant string) string {
	t.Helper()
	sum := sha256.Sum256([]byte(debianImageScript + variant))
	dir, err := unpackedOnce(t.Context(), fmt.Sprintf("debian-image-%x", sum[:6]), func(ctx context.Context, work string) (string, error) {
		out := filepath.Join(work, "image")
		return out, run(ctx, work, "bash", "-c", debianImageScript, "debian-image", out, variant)
	})
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "debian.qcow2")
}
