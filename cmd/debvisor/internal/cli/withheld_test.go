//go:build linux

package cli

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestAVMWithAWithheldSecretIsBackedUpWithoutIt(t *testing.T) {
	t.Parallel()
	u, dir := userOfDev(t, t.TempDir()), t.TempDir()
	u.must("backup-store create vault --url " + filepath.Join(dir, "vault") + " --recovery-key-out " + filepath.Join(dir, "key"))
	u.must("secret put robot --generate")
	u.must("apply -f " + writeIn(t, dir, "vm.hcl", `vm "web" {
  cpus   = 1
  memory = "64MiB"
  disk "root" { size = "1MiB" }
  cloud_init {
    file "/etc/token" { content = secret("robot") }
  }
}`))
	u.must("apply -f " + writeIn(t, dir, "config.hcl", `config "cluster" { trash_retention = "0" }`))
	u.exits(4, "key create robot --role admin --into robot")
	u.says("key create robot --role admin --into robot --yes", "does not get the protected secret")

	u.must("backup create web --name monday --timeout 1m")
	u.must("backup restore monday --name copy --skip-first-boot=false")
	if shown := u.must("vm show copy -o json").out; strings.Contains(shown, "robot") {
		t.Errorf("the copy refers to the secret: %s", shown)
	}
}
