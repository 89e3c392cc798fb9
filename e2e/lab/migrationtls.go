package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// MigrationTLSName is the host name in the certificate of every node, for virsh migrate --tls-destination.
const MigrationTLSName = "lab"

// MigrationAddress is the address of node 0 or 1 after EnableMigrationTLS. It exists only inside these two nodes.
func MigrationAddress(node int) string { return fmt.Sprintf("192.0.2.%d", node+1) }

// EnableMigrationTLS lets the first two nodes migrate guests with QEMU's own TLS. It restarts their daemons.
func (l *Lab) EnableMigrationTLS(ctx context.Context) error {
	if len(l.nodes) < 2 {
		return errors.New("a migration needs two nodes")
	}
	dir := filepath.Join(l.dir, "pki")
	if err := writeCertificates(ctx, dir); err != nil {
		return err
	}
	pid := func(node int) string { return strconv.Itoa(l.nodes[node].cmd.Process.Pid) }
	err := run(ctx, dir, "ip", "link", "add", "peer0", "netns", pid(0), "type", "veth", "peer", "name", "peer0", "netns", pid(1))
	if err != nil {
		return err
	}
	for i, n := range l.nodes[:2] {
		path := filepath.Join(n.Dir, "etc", "qemu.conf")
		config, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		err = errors.Join(
			os.WriteFile(path, fmt.Appendf(config, "migrate_tls_x509_cert_dir = %q\n", dir), 0o644),
			n.IP(ctx, "address", "add", MigrationAddress(i)+"/24", "dev", "peer0"),
			n.IP(ctx, "link", "set", "peer0", "mtu", "65535", "up"), // as on loopback
			n.Kill(),
			n.Restart(ctx))
		if err != nil {
			return err
		}
	}
	return nil
}

// IP runs ip in the node's network namespace.
func (n *Node) IP(ctx context.Context, args ...string) error {
	return run(ctx, n.Dir, "nsenter", append([]string{"--net=" + n.NetNS(), "ip"}, args...)...)
}

// writeCertificates creates a CA, a server and a client under the file names that QEMU expects.
func writeCertificates(ctx context.Context, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, role := range []string{"ca", "server", "client"} {
		args := []string{"req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-subj", "/CN=" + role,
			"-keyout", role + "-key.pem", "-out", role + "-cert.pem"}
		if role != "ca" {
			args = append(args, "-CA", "ca-cert.pem", "-CAkey", "ca-key.pem",
				"-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=DNS:"+MigrationTLSName)
		}
		if err := run(ctx, dir, "openssl", args...); err != nil {
			return err
		}
	}
	// Without this file, QEMU generates the parameters for each incoming migration.
	return run(ctx, dir, "openssl", "genpkey", "-genparam", "-algorithm", "DH", "-pkeyopt", "group:ffdhe2048", "-out", "dh-params.pem")
}
