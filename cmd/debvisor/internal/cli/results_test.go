//go:build linux

package cli

import (
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func (u *user) poolOf(volume string) string {
	var v api.Volume
	decodeJSON(u.t, u.must("volume show "+volume+" -o json"), &v)
	return v.Pool
}

func (u *user) bootsFrom(name, disk string) {
	u.t.Helper()
	if vm := u.vmNamed(name); vm.BootDisk() == nil || vm.BootDisk().Name != disk {
		u.t.Errorf("vm %s does not boot from %s: %+v", name, disk, vm.Disks)
	}
}

// appliesOnce applies a file, which must then plan no change.
func (u *user) appliesOnce(dir, text string) {
	u.t.Helper()
	file := writeIn(u.t, dir, "site.hcl", text)
	u.must("apply --yes -f " + file)
	if got := u.must("plan -f " + file); !strings.HasPrefix(got.out, "0 to create, 0 to update") || got.err != "" {
		u.t.Errorf("the applied file differs from the cluster: %s%s", got.out, got.err)
	}
}

func smallVM(name, body string) string {
	return "vm \"" + name + "\" {\ncpus = 1\nmemory = \"64MiB\"\npower = \"off\"\n" + body + "\n}\n"
}

func TestAVMKeepsBooting(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, dir)
	const root, data = "disk \"root\" { size = \"1MiB\" }\n", "disk \"data\" { size = \"1MiB\" }\n"
	u.appliesOnce(dir, smallVM("web", root))
	u.appliesOnce(dir, smallVM("web", data+root))
	u.bootsFrom("web", "root")

	u.must("volume create restored --size 1MiB")
	u.must("vm disk detach web root --delete")
	u.must("vm disk attach web root --volume restored")
	u.bootsFrom("web", "root")

	u.must("image create rescue --format raw --file " + writeIn(t, dir, "rescue.iso", strings.Repeat("x", 4096)))
	u.must("vm cdrom insert web rescue --boot-order 1")
	u.bootsFrom("web", "root")
	u.must("vm disk set web data --boot-order 1")
	if vm := u.vmNamed("web"); vm.BootDisk().Name != "data" || vm.CDROMs[0].BootOrder != 2 || vm.Disks[0].BootOrder != 3 {
		t.Errorf("the others have not moved down: %+v, %+v", vm.Disks, vm.CDROMs)
	}
	u.appliesOnce(dir, smallVM("fresh", root+"cdrom \"cd\" {\nimage = \"rescue\"\nboot_order = 1\n}"))
	u.bootsFrom("fresh", "root")

	u.must("vm create model --memory 256MiB --disk 1MiB --os windows")
	u.must("vm stop model --force")
	u.must("image create golden --from-vm model")
	u.must("vm create typed --image golden --memory 256MiB --disk 1MiB --off")
	u.appliesOnce(dir, smallVM("declared", "disk \"root\" { image = \"golden\" }\n"+data))
	u.must("vm create named --image golden --memory 256MiB --disk 1MiB --off --firmware uefi")
	model := u.vmNamed("model")
	for _, name := range []string{"typed", "declared", "named"} {
		if vm := u.vmNamed(name); *vm.BootSettings("root") != *model.BootSettings("root") {
			t.Errorf("vm %s has %+v", name, vm.BootSettings("root"))
		}
	}
	u.must("vm create plain --image golden --memory 256MiB --disk 1MiB --off --secure-boot=false --tpm=false")
	u.appliesOnce(dir, smallVM("declined", "secure_boot = \"off\"\ntpm = false\ndisk \"root\" { image = \"golden\" }"))
	u.appliesOnce(dir, u.must("vm show plain -o hcl").out)
	for _, name := range []string{"plain", "declined"} {
		if vm := u.vmNamed(name); vm.TPM || vm.Firmware != "uefi" {
			t.Errorf("vm %s does not override the template: %+v", name, vm.BootSettings("root"))
		}
	}

	u.must("vm create core --memory 64MiB --disk 1MiB --ignition " + writeIn(t, dir, "core.ign", `{"ignition":{"version":"3.4.0"}}`))
	u.must("vm stop core --force")
	u.refuses(map[string]string{"vm clone core twin": "SSH host keys"})
	u.must("vm clone core twin --skip-first-boot")

	disk := make([]byte, 4096+512)
	copy(disk[4096:], "conectix")
	binary.BigEndian.PutUint64(disk[4096+48:], 4096)
	u.refuses(map[string]string{"image create fixed --file " + writeIn(t, dir, "fixed.vhd", string(disk)): "fixed VHD"})
}

func TestDefaultsComeFromTheContext(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, dir)
	u.must("pool create fast -l default=true")
	u.must("pool create cheap")
	u.must("tenant create shop --default-pool cheap")
	u.appliesOnce(dir, smallVM("web", "disk \"root\" { size = \"1MiB\" }"))
	u.must("vm create db --memory 64MiB --disk 1MiB --pool local")
	u.must("vm disk attach db data --size 1MiB")
	shop := u.withNewKey("ci --role developer --tenant-only shop")
	shop.must("volume create loose --size 1MiB")
	shop.appliesOnce(dir, smallVM("app", "disk \"root\" { size = \"1MiB\" }"))
	for volume, want := range map[string]string{"web-root": "fast", "db-data": "local", "loose --tenant shop": "cheap",
		"app-root --tenant shop": "cheap"} {
		if got := u.poolOf(volume); got != want {
			t.Errorf("%s is in pool %s, want %s", volume, got, want)
		}
	}
	u.appliesOnce(dir, u.must("vm show db -o hcl").out)
	u.says("vm show web -o hcl", `"fast"`)
	shop.must("vm start app")
	u.says("simulate --kill node1", "shop/app", "default/db")
	u.eventually("top shows the tenant's VM", func() bool { return strings.Contains(u.must("top").out, "shop/app") })

	u.must("image create base --format raw --file " + writeIn(t, dir, "base.raw", strings.Repeat("x", 4096)))
	u.must("tenant set shop --quota-disk 1GiB")
	u.appliesOnce(dir, smallVM("sizeless", "disk \"root\" { image = \"base\" }")+
		"volume \"more\" {\ntenant = \"shop\"\npool = \"local\"\nsize = \"1MiB\"\n}")

	u.appliesOnce(dir, `price_book "list" {
  currency = "EUR"
  rate { disk_gib_month = "3" }
  rate {
    from     = "2090-01-01"
    cpu_hour = "2"
  }
}`)
	u.must("cost price-book set list --add-rate from=2091-01-01")
	var book api.PriceBook
	decodeJSON(t, u.must("cost price-book show list -o json"), &book)
	if rate := book.On("2091-06-01"); rate.DiskGiBMonth != "3" || rate.CPUHour != "2" {
		t.Errorf("the new rate is %+v", rate)
	}

	u.must("user create bot --service --role viewer")
	u.must("key create deploy --owner bot --role viewer")
	u.must("user set bot --disabled")
	u.says("key list", "suspended")
	if got := u.run(t, "job", "schedule", "monthly", "--cron", "0 3 1-7 * */7", "--action", "restart", "--vm-names", "db"); got.status == 0 ||
		!strings.Contains(got.err, "SUN#1") {
		t.Errorf("a schedule that Debian's cron reads differently: %+v", got)
	}
}

func TestAVMHasTheNetworkAndTheAddressThatItWasGiven(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, dir)
	has := func(name, address string) {
		t.Helper()
		if got := u.vmNamed(name).NICs[0].Addresses; !slices.Equal(got, []string{address}) {
			t.Errorf("vm %s has %v, want %s", name, got, address)
		}
	}
	config := func(address string) string {
		return "version: 2\nethernets: {main: {match: {name: 'e*'}, addresses: [" + address + "/24]}}\n"
	}
	site := func(address string) string {
		return "network \"inside\" {\ndriver = \"nat\"\nsubnets = [\"10.80.0.0/24\"]\n}\n" + smallVM("web",
			"disk \"root\" { size = \"1MiB\" }\nnic { network = \"inside\" }\ncloud_init {\nnetwork = <<END\n"+config(address)+"END\n}")
	}
	u.appliesOnce(dir, site("10.80.0.50"))
	u.says("network show inside -o json", `"span": "cluster"`)
	has("web", "10.80.0.50")
	u.appliesOnce(dir, site("10.80.0.51"))
	has("web", "10.80.0.51")
	u.says("vm ip web", "10.80.0.51")
	u.says("vm list", "10.80.0.51")
	u.must("network set inside --span node")
	u.appliesOnce(dir, site("10.80.0.51"))
	u.says("network show inside -o json", `"span": "node"`)
	const create = "vm create twin --memory 64MiB --network inside --network-config "
	u.refuses(map[string]string{
		create + writeIn(t, dir, "taken.yaml", config("10.80.0.51")):    "used by vm default/web",
		create + writeIn(t, dir, "elsewhere.yaml", config("192.0.2.7")): "192.0.2.7",
		"vm nic set web inside --address 10.80.0.9":                     "has 10.80.0.9",
	})

	u.must("vm create db --memory 64MiB --disk 1MiB --network inside")
	u.must("vm stop db --force")
	u.must("vm nic set db inside --address 10.80.0.5")
	u.must("vm export db --out " + dir + "/export")
	u.must("vm delete db --yes")
	u.must("vm create other --memory 64MiB --network inside --off")
	u.must("vm nic set other inside --address 10.80.0.5")
	u.refuses(map[string]string{"trash restore vm/db": "--new-addresses"})
	u.must("trash restore vm/db --new-addresses")

	u.must("backup-store create vault --url " + dir + "/vault --recovery-key-out " + dir + "/key")
	u.must("vm start web")
	u.must("backup create web --name first")
	u.must("vm delete web --yes")
	u.must("vm nic set other inside --address 10.80.0.51")
	u.refuses(map[string]string{"backup restore first": "--new-addresses"})
	if got := u.must("backup restore first --new-addresses"); !strings.Contains(got.err, "10.80.0.51") ||
		u.vmNamed("web").CloudInit.Network != "" {
		t.Errorf("the restore hides the new address, or keeps the old one for the guest: %+v", got)
	}

	u.must("network create lan --bridge br0")
	u.must("vm import " + dir + "/export --name moved --new-macs --network inside=lan")
	if nic := u.vmNamed("moved").NICs[0]; nic.Network != "lan" || len(nic.Addresses) > 0 {
		t.Errorf("the imported VM has %+v", nic)
	}
	u.must("network create typo --bridge vmbr0 --yes")
	u.refuses(map[string]string{"vm create cut --memory 64MiB --network typo --timeout 3s --yes": "network"})
	u.says("why vm/cut", "no bridge vmbr0")
	u.must("vm start other")
	u.refuses(map[string]string{"vm nic attach other typo": "lacks the bridge vmbr0"})
}

func TestHealthDoesNotBringAPurgedVMBackWithItsStorage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, dir)
	nas := dir + "/nas"
	if err := os.Mkdir(nas, 0o755); err != nil {
		t.Fatal(err)
	}
	writeIn(t, nas, ".debvisor-shared", "")
	copyTree := func(from, to string) {
		if out, err := exec.CommandContext(t.Context(), "cp", "-aT", from, to).CombinedOutput(); err != nil {
			t.Fatal(err, string(out))
		}
	}
	u.must("pool create nas --shared --path " + nas)
	u.must("backup-store create vault --url " + dir + "/vault --recovery-key-out " + dir + "/key")
	u.must("vm create old --memory 64MiB --disk 1MiB --pool nas")
	u.must("backup create old --name first")
	u.must("backup delete first --yes")
	u.refuses(map[string]string{"backup show first": "does not exist"})

	u.must("vm stop old --force")
	var disk api.Volume
	decodeJSON(t, u.must("volume show old-root -o json"), &disk)
	copyTree(nas, dir+"/snapshot")
	u.must("vm delete old --purge --yes")
	u.eventually("the disk is deleted", func() bool {
		files, err := filepath.Glob(nas + "/*" + disk.ID + "*")
		nested, _ := filepath.Glob(nas + "/*/*" + disk.ID + "*")
		return err == nil && len(files)+len(nested) == 0
	})
	copyTree(dir+"/snapshot", nas)
	u.must("pool set nas --reserve 1MiB") // which makes the node look at it
	var health string
	u.eventually("the disk is found with its VM", func() bool {
		health = u.run(t, "health").out
		return strings.Contains(health, "purged") || strings.Contains(health, "adopt-disks")
	})
	if !strings.Contains(health, "volume discard") {
		t.Errorf("health advises: %s", health)
	}
}

func TestASecretThatHoldsAnAPIKeyKeepsIt(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("key create ci --role viewer --into ops/ci")
	key := u.must("secret get ops/ci").out
	u.refuses(map[string]string{"secret rotate ops/ci": "key rotate ci", "secret put ops/ci --generate": "key rotate ci"})
	if u.must("secret get ops/ci").out != key {
		t.Error("the key was replaced")
	}
	u.must("key rotate ci")
	if u.must("secret get ops/ci").out == key {
		t.Error("the rotation of the key did not reach its secret")
	}
}

func TestVMsArePlacedWhereTheirPlanSays(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, dir, "--nodes", "3")
	var file string
	for _, name := range strings.Fields("f c a e b d") {
		file += "vm \"" + name + "\" {\ncpus = 1\nmemory = \"64MiB\"\n}\n"
	}
	path := writeIn(t, dir, "many.hcl", file)
	var plan struct{ Placements []api.PlannedPlacement }
	decodeJSON(t, u.must("plan -o json -f "+path), &plan)
	u.must("apply --yes -f " + path)
	if len(plan.Placements) != 6 {
		t.Fatalf("the plan places %v", plan.Placements)
	}
	for _, placed := range plan.Placements {
		_, name := api.SplitKey(placed.VM)
		if why := strings.Join(strings.Fields(u.must("why vm/"+name).out), " "); !strings.Contains(why, placed.Decision.Summary) {
			t.Errorf("the plan said %q, but: %s", placed.Decision.Summary, why)
		}
	}
	u.must("node cordon node2")
	u.must("node cordon node3")
	u.says("node drain node1 --plan", "cordoned")
}
