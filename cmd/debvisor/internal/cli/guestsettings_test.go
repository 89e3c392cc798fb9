//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestGuestSettingsFitTheirSystemAndTenant(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	t.Run("Windows", func(t *testing.T) { (&user{t: t, env: u.env}).setsUpWindows() })
	t.Run("limits", func(t *testing.T) { (&user{t: t, env: u.env}).limitsAVM() })
}

func (u *user) setsUpWindows() {
	dir := u.t.TempDir()
	file := func(name, text string) string { return writeIn(u.t, dir, name, text) }
	const create = "vm create win --os windows --memory 64MiB --disk 1MiB "
	settings := "--password-file " + file("password", "Winter-2027\r\n") + " --unattend " + file("a.xml", "<unattend/>") +
		" --user-data " + file("a.ps1", "#ps1_sysnative\r\nWrite-Host hello\r\n")
	u.saysWithout(create+settings+" --plan", "Administrator", "password_hash")
	u.failsWith(1, create+"--password-file "+file("long", strings.Repeat("x", 21)), "at most 20")
	u.failsWith(1, create+"--unattend "+file("bad.xml", "<unattend>\n<a></unattend>"), "line 2")
	u.failsWith(1, "vm create linux --user-data "+dir+"/a.ps1", "script for Windows")
	u.failsWith(1, create+settings+" --pool missing", "missing")
	u.must("apply --yes -f " + file("role.hcl", `role "builder" {
  inherits = ["developer"]
  rule {
    effect = "deny"
    verbs  = ["reveal", "delete"]
    kinds  = ["secret"]
  }
}`))
	u.withNewKey("builder --role builder").failsWith(5, create+settings, "reveal")
	u.must("tenant create other --request-id used")
	u.failsWith(1, create+settings+" --request-id used", "used") // refused only after its plan
	u.saysWithout("secret list -o json", "[", "win-")

	u.must("apply --yes -f " + file("role.hcl", `role "installer" {
  rule {
    verbs = ["create", "plan", "read", "list"]
    kinds = ["vm", "instance", "volume"]
  }
  rule {
    verbs = ["create", "reveal"]
    kinds = ["secret"]
  }
}`))
	u.withNewKey("installer --role installer").must(create + settings) // as in release 1.2.0, it needs no plan of secrets
	var vm api.VM
	decodeJSON(u.t, u.must("vm show win -o json"), &vm)
	u.says("secret get "+vm.CloudInit.Users[0].PasswordSecret, "Winter-2027")
	u.says("secret get "+vm.CloudInit.UnattendSecret, "<unattend/>")
	u.saysWithout("vm show win -o json", "password_secret", "Winter")
	u.must("vm set win --remove-cloud-init")
	u.says("secret unused", "win-password-", "win-unattend-")
	u.must("secret put long --file " + dir + "/long")
	seed := file("seed.hcl", "cloud_init {\n user \"ada\" {\n password_secret = secret(\"long\")\n }\n}\n")
	u.says("vm create other --os windows --memory 64MiB --disk 1MiB --plan --cloud-init "+seed, "cannot start", "at most 20")
	u.must("vm create other --memory 64MiB --disk 1MiB --cloud-init " + seed)
	u.must("vm delete other --yes")
	u.says("secret delete long --plan", "in the trash")

	released := file("released.hcl", `vm "accounting-server" {
  os     = "windows"
  cpus   = 1
  memory = "64MiB"
  cloud_init {
    packages = ["git"]
    user "ada" { password_hash = "$6$salt$hash" }
    file "C:\\Temp\\a.txt" { content = "a" }
  }
}`)
	u.says("plan -f "+released, "random password", "15 characters", "installs no packages", "/Temp/a.txt")
}

func (u *user) limitsAVM() {
	u.must("tenant create shop")
	u.must("network create lan --tenant shop --driver isolated")
	developer := u.withNewKey("shop --role developer --tenant-only shop")
	developer.must("vm create busy --tenant shop --memory 64MiB --disk 1MiB --network lan --cpu-weight 50 --cpu-limit 25")
	developer.failsWith(5, "vm set busy --tenant shop --cpu-weight 200", "update nodes")
	u.failsWith(1, "vm set busy --tenant shop --cpu-limit 150", "1 to 100")
	u.says("vm set busy --tenant shop --cpu-weight 200", "while running")
	developer.says("vm nic set busy lan --tenant shop --rate-limit 10MiB", "while running")
	developer.says("vm nic set busy lan --tenant shop --physical-slot 192", "pending", "physical_slot")
	developer.says("vm nic list busy --tenant shop", "slot 192, limit")
	developer.must("vm clone busy copy --tenant shop")
	u.says("vm show busy --tenant shop -o json", `"cpu_weight": 200`, `"cpu_limit_percent": 25`, `"bytes_per_second_max": 10485760`)
}
