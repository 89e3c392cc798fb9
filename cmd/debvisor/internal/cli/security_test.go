//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/cmd/debvisor/internal/scan"
)

// scanned runs a scan, and returns the IDs of the checks by status.
func (u *user) scanned(failOn string, status int) map[string]string {
	u.t.Helper()
	got := u.run(u.t, "security", "scan", "-o", "json", "--fail-on", failOn)
	if got.status != status {
		u.t.Fatalf("want status %d: %+v", status, got)
	}
	var report scan.Report
	decodeJSON(u.t, got, &report)
	ids := map[string]string{}
	for _, c := range report.Checks {
		ids[c.Status] = strings.TrimSpace(ids[c.Status] + " " + c.ID)
	}
	return ids
}

func TestSecurityScanFindsWeakSettingsAndItsRemediesWork(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir(), "--host-commands") // simulates the host, so its own sshd does not matter
	for _, line := range []string{
		"cluster set --origins https://localhost --trusted-proxies 0.0.0.0/0 --address-rate 99999 --journal-retention 2d",
		"key create ci --role admin --forever", "user create ada --role operator", "tenant create shop",
		"firewall create web --tenant shop --ingress tcp/22", "network create lan --tenant shop --bridge br0",
		"vm create web --tenant shop --memory 128MiB --network lan",
	} {
		u.must(line)
	}
	const weak = "cors broad-roles trusted-proxies open-firewalls unfiltered-vms rate-limits mfa stale-keys audit-retention"
	changes := u.mine()
	if got := u.scanned("high", 1); got[scan.Failed] != weak || u.mine() != changes {
		t.Errorf("want no changes, and the failures %s: %v", weak, got)
	}
	u.exits(statusError, "security scan", "firewall/shop/web: rule 1 admits tcp/22", "debvisor key rotate ci", "not judged")
	u.exits(statusError, "security scan -o sarif", `"ruleId": "mfa"`)
	u.must("cluster set --trusted-proxies 192.0.2.1/32")
	u.must("firewall set web --tenant shop --ingress tcp/22@10.0.0.0/8")
	u.must("user set ada --disabled")
	u.scanned("high", statusUnavailable)
	u.scanned("medium", 1)
	u.must("cluster set --origins https://panel.example.net --address-rate 100 --journal-retention 365d")
	u.must("key rotate ci --expires 90d")
	u.must("key set ci --from 10.0.0.0/8")
	u.must("vm nic set web lan --tenant shop --firewall web")
	for _, role := range []string{"auditor", "viewer"} {
		var made struct{ Key string }
		decodeJSON(t, u.must("key create "+role+" -o json --role "+role), &made)
		admin := u.env["DEBVISOR_KEY"]
		u.env["DEBVISOR_KEY"] = made.Key
		got := u.scanned("none", statusDone)
		if got[scan.Failed] != "" || (got[scan.Unknown] == "ssh-algorithms ssh-passwords ssh-root") != (role == "auditor") {
			t.Errorf("as %s: %v", role, got)
		}
		u.env["DEBVISOR_KEY"] = admin
	}
	u.refuses(map[string]string{"security scan other": "unexpected argument", "security scan --region west": "--region",
		"security scan --fail-on severe": "low, medium, high, none", "security scan -o csv": "sarif"})
}
