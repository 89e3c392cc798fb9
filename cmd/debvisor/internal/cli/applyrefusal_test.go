package cli

import "testing"

const poolWithVolume = `
pool "scratch" {}
volume "cache" {
  pool = "scratch"
  size = "1MiB"
  node = "node1"
}
`

func TestARefusedDeletionTakesNothingElse(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	file := writeIn(t, t.TempDir(), "pool.hcl", poolWithVolume)
	u.must("apply --yes -f " + file)
	u.must("volume create other --pool scratch --size 1MiB --node node1")
	u.exits(statusConflict, "destroy --yes -f "+file)
	u.must("volume show other")
	u.must("pool show scratch")

	u.must("vm create web --memory 64MiB --image tiny")
	u.must("vm protect web")
	u.exits(statusConflict, "vm delete web --grace 20s --yes")
	u.must("vm unprotect web")
	u.must("vm delete web --grace 20s --plan")
	var web vmRow
	decodeJSON(t, u.must("vm show web -o json"), &web)
	if !web.On() {
		t.Error("a refused or planned deletion stopped the VM")
	}
	u.must("vm delete web --grace 20s --yes")
	u.exits(statusNotFound, "vm show web")
}
