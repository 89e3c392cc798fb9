//go:build e2e

package cluster_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

const tofuShop = `
resource "debvisor_network" "lan" {
  name    = "lan"
  driver  = "nat"
  span    = "cluster"
  subnets = ["10.1.0.0/24"]
}
resource "debvisor_volume" "logs" {
  name = "logs"
  pool = "local"
  size = "8MiB"
}
resource "debvisor_vm" "db" {
  name   = "db"
  cpus   = 1
  memory = "65536KiB"
  disk   = [{ name = "root", size = "8MiB" }, { name = "logs", volume = debvisor_volume.logs.name }]
  nic    = [{ network = debvisor_network.lan.name }]
  # more
}
`

func (r *dcRegion) applyTofuShop() *tofuDir {
	r.t.Helper()
	w := newTofuDir(r.t, r.Cluster, tofuShop)
	w.apply()
	r.writeBoth("first")
	return w
}

// with returns the same directory with further variables.
func (w *tofuDir) with(env ...string) *tofuDir {
	other := *w
	other.env = slices.Concat(w.env, env)
	return &other
}

// refuses checks that an edit fails in the plan, and takes it back.
func (w *tofuDir) refuses(from, to string, words ...string) {
	w.t.Helper()
	config := w.config
	w.edit(from, to)
	w.wants(1, "plan", words...)
	w.declare(config)
}

func (w *tofuDir) changesNothing(words ...string) {
	w.t.Helper()
	w.plansNothing(words...)
	w.wants(0, "apply -refresh-only -auto-approve")
}

func TestTerraformPlansNothingAfterAMigrationARestoreAndAFailover(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 3)
	w := r.applyTofuShop()
	r.do("vm migrate db --copy-storage")
	w.changesNothing()
	w.wants(0, "state show debvisor_vm.db", r.runsOn("db", api.HypervisorKVM))

	r.createVault()
	r.do("backup create db --store vault --name monday")
	for _, commands := range [][]string{
		{"vm stop db", "backup restore monday --replace --yes", "vm start db"},
		{"vm delete db --yes", "trash restore vm/db", "vm start db"},
		{"vm delete db --yes", "volume delete logs --yes", "backup restore monday --start"},
		{"vm delete db --yes --purge", "volume delete logs --yes --purge", "backup restore monday --start"},
	} {
		t.Log(commands)
		for _, command := range commands {
			r.do(command)
		}
		w.changesNothing()
		r.bothHold("first")
	}

	w.edit("# more", `standby = { rpo = "1h", wait = "0s" }`)
	w.apply()
	r.do("standby sync db")
	standby := r.standbyIs("db", api.StandbyReady)
	r.switchOff(standby.From)
	r.runsOn("db", api.HypervisorKVM)
	w.changesNothing()
	w.wants(0, "state show debvisor_vm.db", standby.Node)
	r.bothHold("first")
}

func TestTerraformFollowsARegionalFailover(t *testing.T) {
	t.Parallel()
	east, west := startDC(t, "east", 1), startDC(t, "west", 1)
	pairDCs(t, east.Cluster, west.Cluster)
	w := east.applyTofuShop()
	west.apply("network \"lan\" {\n driver = \"nat\"\n subnets = [\"10.1.0.0/24\"]\n}\n")
	there := w.with(west.Env...)
	there.changesNothing("another cluster")
	there.wants(1, "destroy -auto-approve")
	west.do("network show lan")

	w.write("plan.tf", `resource "debvisor_recovery_plan" "shop" {
	  name = "shop"
	  vms  = [debvisor_vm.db.name]
	  to   = ["west"]
	}`)
	w.apply()
	east.do("replication sync shop")
	east.do("failover execute shop --to west --yes")
	w.changesNothing("west")
	east.awaitRetired("shop")
	w.changesNothing("west")
	w.refuses("cpus   = 1", "cpus = 2", "west")
	w.wants(1, "destroy -auto-approve")
	there.changesNothing()
	west.writeBoth("second")

	east.do("failover back shop --yes")
	w.changesNothing()
	w.edit("cpus   = 1", "cpus = 2")
	w.apply("0 added, 1 changed, 0 destroyed")
	east.bothHold("second")
}

func TestTerraformDeletesNoDiskUnlessItsPlanNamesIt(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 1)
	w := r.applyTofuShop()
	w.refuses(`name = "root"`, `name = "root", image = "tiny"`, "disk[0].image")
	w.refuses(`name = "root"`, `name = "system"`, "vm disk rename")
	w.refuses(`size = "8MiB"`, `size = "4MiB"`, "size")
	w.refuses("name = \"logs\"\n", "name = \"journal\"\n", "journal")
	w.refuses("# more", `tenant = "other"`, "tenant")

	w.edit(`name   = "db"`, "name = \"sql\"\n description = \"renamed\"")
	w.apply("0 added, 1 changed, 0 destroyed")
	r.holds("sql-root", "first")
	r.do("vm rename sql db")
	w.wants(2, "plan -detailed-exitcode", "0 to add, 1 to change, 0 to destroy")
	w.declare(tofuShop)
	w.wants(0, "plan -out=update")
	w.wants(0, "plan -destroy -out=destroy", "default/db-root")
	state := w.wants(0, "state pull")

	r.do("vm disk add db extra --size 8MiB")
	for _, saved := range []string{"update", "destroy"} {
		w.wants(1, "apply "+saved, "plan again")
		w.write("terraform.tfstate", state)
	}
	r.do("volume show db-extra")
	w.wants(0, "plan", "Deletes volume default/db-extra")
	w.wants(0, "taint debvisor_vm.db")
	w.wants(0, "plan", "Deletes volume default/db-root")
	w.wants(0, "untaint debvisor_vm.db")
	w.edit("# more", "description = timestamp()")
	w.wants(0, "plan", "delete volume default/db-extra")
	w.edit("description = timestamp()", "protected = true")
	w.wants(1, "apply -auto-approve", "disk extra", "accept_data_loss")
	r.do("volume show db-extra")
	w.write("provider.tf", `provider "debvisor" { accept_data_loss = true }`)
	w.apply()
	w.wants(1, "plan -destroy", "protected")
	r.bothHold("first")

	r.do("vm unprotect db")
	r.do("vm delete db --yes")
	r.createVM("db")
	r.write("db-root", "unrelated")
	w.wants(1, "apply -auto-approve", "already exists")
	w.wants(0, "destroy -auto-approve")
	r.holds("db-root", "unrelated")
}

func TestTerraformKeepsItsStateWhenItCannotSee(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 1)
	r.apply(`role "deploy" {
	  inherits = ["developer"]
	  rule {
	    effect = "deny"
	    verbs  = ["*"]
	    kinds  = ["vm"]
	    labels = { tier = "secret" }
	  }
	}`)
	var key api.ShownSecret
	decode(t, r.do("key create ci --role deploy --tenant-only default -o json"), &key)
	w := r.applyTofuShop().with("DEBVISOR_KEY=" + key.Key)
	w.changesNothing()
	keepsState := func(w *tofuDir) {
		t.Helper()
		w.wants(1, "apply -refresh-only -auto-approve")
		w.wants(0, "state list", "debvisor_vm.db", "debvisor_volume.logs")
	}
	r.do("vm label db tier=secret")
	keepsState(w)
	keepsState(w.with("DEBVISOR_KEY=wrong"))
	r.do("vm delete db --yes")
	w.wants(2, "plan -detailed-exitcode", "1 to add", "trash list")
	r.Nodes[0].Kill()
	keepsState(w.with("DEBVISOR_TIMEOUT=2s"))
}

func TestTerraformShowsCostAndRecordsAVMThatDoesNotStart(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 1)
	r.apply("network \"files\" {\n driver = \"nat\"\n subnets = [\"10.9.0.0/24\"]\n}\n")
	w := newTofuDir(t, r.Cluster, tofuShop+`
	provider "debvisor" { wait = "1s" }
	resource "debvisor_tenant" "shop" {
	  name  = "shop"
	  price = { currency = "EUR", cpu_hour = "1" }
	}
	resource "debvisor_vm" "unplaced" {
	  tenant = debvisor_tenant.shop.name
	  name   = "unplaced"
	  cpus   = 2
	  memory = "64MiB"
	  placement = { nodes = { rack = "none" } }
	}`)
	if out := w.wants(0, "plan", "+1440.00 EUR", "No node can run"); strings.Contains(out, "refuse") {
		t.Errorf("the plan does not see the objects of its own run:\n%s", out)
	}
	w.apply("is not running")
	w.edit(`placement = { nodes = { rack = "none" } }`, "")
	w.apply("0 added, 1 changed, 0 destroyed")
	w.write("files.tf", `resource "debvisor_network" "files" { name = "files" }`)
	w.wants(1, "import debvisor_network.files default/files", api.ManagedLabel)
	w.wants(1, "plan", api.ManagedLabel)
}

func TestTerraformKeepsSecretsOutOfPlansAndStates(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 1)
	w := newTofuDir(t, r.Cluster, `
	variable "word" { ephemeral = true }
	resource "debvisor_secret" "db" {
	  name  = "db/root"
	  value = var.word
	}
	resource "debvisor_vm" "web" {
	  name       = "web"
	  cpus       = 1
	  memory     = "64MiB"
	  cloud_init = { user = [{ name = "ops", password_hash = format("$6$%s$`+strings.Repeat("a", 86)+`", var.word) }] }
	}
	resource "debvisor_vm" "raw" {
	  name       = "raw"
	  cpus       = 1
	  memory     = "64MiB"
	  cloud_init = { user_data = "#cloud-config\npassword: ${var.word}\n" }
	}
	data "debvisor_vm" "raw" { name = debvisor_vm.raw.name }`)
	stores := func(word string) {
		t.Helper()
		secret, err := r.conn.RevealSecret(t.Context(), "", "db.root")
		if err != nil || string(secret.Value) != word {
			t.Fatalf("the secret is not %s: %v", word, err)
		}
	}
	for _, word := range []string{"unshown1", "unshown2"} {
		w = w.with("TF_VAR_word=" + word)
		out := w.wants(0, "plan -out=saved") + w.wants(0, "show -json saved") + w.wants(0, "apply saved") + w.wants(0, "state pull")
		if strings.Contains(out, "unshown") {
			t.Fatalf("a secret is shown:\n%s", out)
		}
		w.plansNothing()
		stores(word)
		contains(t, r.do("vm show web -o json"), word)
		contains(t, r.do("vm show raw -o json"), word)
	}
	w.importAll()
	if strings.Contains(w.wants(0, "state pull"), "unshown") {
		t.Fatal("an import stores a secret")
	}
	w.refuses("user = [", "users = [", "users")

	w.edit("value = var.word", "value = var.word\n value_version = 1")
	w.edit("cpus       = 1", "cpus = 2\n lifecycle { ignore_changes = [cloud_init] }")
	w.apply()
	contains(t, r.do("vm show raw -o json"), "unshown2")
	w = w.with("TF_VAR_word=unshown3")
	w.plansNothing()
	w.edit("value_version = 1", "value_version = 2")
	w.apply()
	stores("unshown3")
}

func TestTerraformReplacesNothingBecauseOfAnUnknownValue(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 1)
	w := newTofuDir(t, r.Cluster, tofuShop+`
	resource "terraform_data" "settings" { input = { tenant = "default", name = "db", note = "first" } }
	resource "terraform_data" "follower" { triggers_replace = [debvisor_vm.db.status.macs, debvisor_vm.db.status.addresses] }
	resource "debvisor_secret" "db" {
	  tenant        = terraform_data.settings.output.tenant
	  name          = terraform_data.settings.output.name
	  description   = terraform_data.settings.output.note
	  value         = "initial"
	  value_version = 1
	}`)
	w.edit("# more", "description = terraform_data.settings.output.note")
	w.apply()
	_, err := r.conn.PutSecret(t.Context(), "", "db", api.SecretPut{Value: []byte("rotated")}, false)
	r.check(err)
	w.edit(`"first"`, `"second"`)
	w.apply("0 added, 3 changed, 0 destroyed")
	secret, err := r.conn.RevealSecret(t.Context(), "", "db")
	if err != nil || string(secret.Value) != "rotated" {
		t.Fatalf("the rotated value is lost: %v", err)
	}
}

func TestTerraformSaysHowToRemoveAnObjectThatAVMUses(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 1)
	w := r.applyTofuShop()
	w.write("firewall.tf", `resource "debvisor_firewall" "web" { name = "web" }`)
	w.edit("{ network = ", "{ firewalls = [debvisor_firewall.web.name], network = ")
	w.apply()
	w.write("firewall.tf", "")
	w.declare(tofuShop)
	w.wants(1, "apply -auto-approve", "-target")
	w.wants(0, "apply -auto-approve -target=debvisor_vm.db")
	w.apply()
	r.fails("firewall show web")
	r.bothHold("first")
}
