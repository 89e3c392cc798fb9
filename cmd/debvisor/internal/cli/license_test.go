//go:build linux

package cli

import (
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/cost"
	"github.com/debvisor/debvisor/fsm/fsmtest"
)

func TestLicensesAreIssuedAndVerifiedWithoutACluster(t *testing.T) {
	t.Parallel()
	u, dir := &user{t: t}, t.TempDir()
	u.must("license keygen --out " + dir + "/key")
	if info, err := os.Stat(dir + "/key"); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("got %v, %v", info, err)
	}
	issue := "licence issue --key " + dir + "/key --tenant shop --out " + dir + "/shop --valid "
	for _, valid := range []string{"2s", "720h", "30d", "1y --limit vms=10,memory=64GiB --grace 14d"} {
		u.must(issue + valid)
	}
	raw, _ := os.ReadFile(dir + "/shop")
	token, verify := strings.TrimSpace(string(raw)), "license verify --public-key "+dir+"/key.pub "
	for _, saved := range []string{"\ufeff" + token + "\r\n", "\xff\xfe" + strings.Join(strings.Split(token+"\r\n", ""), "\x00") + "\x00"} {
		u.says(verify+writeIn(t, dir, "saved", saved)+" -o json", `"state": "active"`, "68719476736", `"grace_days": 14`)
	}
	foreign := func(name string, from, to time.Duration) string {
		now := time.Now()
		claims := api.LicenseClaims{Tenant: "shop", ID: name, NotBefore: now.Add(from).Unix(), Expires: now.Add(to).Unix()}
		return writeIn(t, dir, name, fsmtest.LicenseToken("one", claims))
	}
	other := "license verify --public-key " + writeIn(t, dir, "other.pub", fsmtest.LicenseKey("one")) + " "
	u.refuses(map[string]string{
		other + dir + "/shop":                            "signature",
		other + foreign("old", -2*time.Hour, -time.Hour): "expired",
		other + foreign("early", time.Hour, 2*time.Hour): "before",
		verify + dir + "/key":                            "JWT",
		"license keygen --out " + dir + "/key":           "exists",
		issue + "1y --out " + dir + "/key":               "--out",
		issue + "1y --key " + dir + "/key.pub":           "private",
		issue + "0d":                                     "--valid",
		issue + "1y --grace 1h":                          "--grace",
		issue + "1y --limit vms=-1":                      "--limit",
		issue + "1y --cluster mine":                      "--cluster",
		issue + "1y --fingerprint x":                     "--fingerprint",
		"license verify x --public-key " + dir + "/key":  "public",
		"license issue --key k --valid 1y --out " + dir:  "--tenant",
	})
}

func TestAnExpiredLicenseRefusesOnlyNewUse(t *testing.T) {
	t.Parallel()
	u, dir := userOfDev(t, t.TempDir(), "--nodes", "2"), t.TempDir()
	u.must("tenant create shop --license-required")
	u.must("backup-store create vault --url " + dir + "/vault --recovery-key-out " + dir + "/recovery")
	var key api.ShownSecret
	decodeJSON(t, u.must("key create ada --role admin --tenant-only shop -o json"), &key)
	ada, shop := &user{t: t, env: maps.Clone(u.env)}, " --tenant shop"
	ada.env["DEBVISOR_KEY"] = key.Key
	u.must("license keygen --out " + dir + "/key")
	issue := func(flags string) (s cost.LicenseStatus) {
		decodeJSON(t, u.must("license issue -o json --key "+dir+"/key --out "+dir+"/license "+flags+shop), &s)
		return s
	}
	gold, add := issue("--valid 1y --limit vms=1 --feature snapshots,reports"), "license issuer add provider --public-key "+dir+"/key.pub"
	ada.refuses(map[string]string{add: "admin", "license install " + dir + "/license": "trust", "license revoke x --force --yes": "admin",
		"apply -f " + writeIn(t, dir, "tenant.hcl", `tenant "shop" {}`): "may not", "vm create web --memory 64MiB" + shop: "valid license"})
	u.must(add)
	ada.must("license install " + dir + "/license")
	ada.must("license install " + dir + "/license")
	ada.must("vm create web --memory 64MiB --disk 8MiB" + shop)
	ada.must("vm snapshot create web first" + shop)
	ada.must("vm set web --snapshot-every 1h --snapshot-keep-last 2" + shop)
	ada.refuses(map[string]string{"vm create two --memory 64MiB" + shop: "2 vms"})
	ada.says("license status"+shop, gold.ID, "active", "1 of 1")
	ada.says("license list"+shop, "vms=1")
	ada.says("license features -o json"+shop, "reports")
	ada.says("flag eval license-reports -o json"+shop, `"value": true`)
	ada.says("flag eval license-ha -o json"+shop, `"value": false`)
	ada.must("flag set license-ha --enable" + shop)
	ada.says("flag eval license-ha -o json"+shop, `"value": true`)
	u.says("license fingerprint", "cluster ", "node node2 ")

	u.says("license revoke --plan "+gold.ID, "revoked_at")
	u.must("license revoke --yes " + gold.ID)
	u.says("audit list --last 20 -o json", "license_record")
	for installed := false; !installed; { // a slow machine may need another try
		issue("--valid 2s")
		got := ada.run(t, "license", "install", dir+"/license")
		if installed = got.status == statusDone; !installed && !strings.Contains(got.err, "expired") {
			t.Fatal(got.err)
		}
	}
	u.eventually("the license expires", func() bool { return strings.Contains(u.must("license status -A").out, ": expired") })
	ada.refuses(map[string]string{"vm snapshot create web second" + shop: "valid license", "vm set web --cpus 2" + shop: "valid license"})
	for _, line := range []string{"vm export web --to " + dir + "/export", "backup create web --store vault --name b",
		"vm snapshot revert web first --safety", "vm snapshot delete web first --yes", "backup test b --plan", "vm restart web",
		"vm stop web --force", "vm start web", "vm screenshot web -f " + dir + "/web.png", "history vm/web",
		"backup restore b --name copy", "vm migrate copy --copy-storage", "vm rename copy other", "vm delete web", "trash restore vm/web"} {
		ada.must(line + shop)
	}
	u.must("vm create by-admin --memory 64MiB" + shop)
}
