//go:build e2e

package cluster_test

import (
	"regexp"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestTheSecurityScanJudgesARealSSHD(t *testing.T) {
	onSSHHost(t, func(t *testing.T, _ ssh.AuthMethod) {
		c := harness.Single(t)
		c.Nodes[0].Configure("host_commands = true\n")
		want := func(status string, exit int) {
			t.Helper()
			got := c.Run("security", "scan", "--fail-on", "low")
			if got.Status != exit || len(regexp.MustCompile(`ssh-\w+ +\w+ +`+status).FindAllString(got.Stdout, -1)) != 3 {
				t.Fatalf("want the SSH checks %s, and status %d: %s", status, exit, got)
			}
		}
		want("failed", 1)
		hostShell(t, authorizeAda+`; printf %s "$1" >/run/ssh.hcl`, c.Must("host-config", "profile", "ssh", "--totp=false").Stdout)
		c.Must("apply", "-f", "/run/ssh.hcl")
		c.Must("host-config", "status", "ssh", "--wait")
		want("passed", 0)
		hostShell(t, "echo Nonsense yes >>/etc/ssh/sshd_config")
		want("unknown", 6)
	})
}
