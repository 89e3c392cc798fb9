//go:build e2e

package cluster_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const tofuWeb = `
locals {
  release = "a"
  admin   = { name = "leaver" }
}
resource "debvisor_network" "lan" {
  name    = "lan"
  driver  = "nat"
  span    = "cluster"
  subnets = ["10.80.0.0/24"]
}
resource "debvisor_firewall" "web" { name = "web" }
resource "debvisor_image" "base" {
  name = "base-${local.release}"
  file = "${local.release}.raw"
}
resource "debvisor_volume" "data" {
  name = "data"
  pool = "local"
  size = "8MiB"
}
resource "debvisor_secret" "key" {
  name  = "key"
  value = "first"
}
resource "debvisor_vm" "web" {
  name   = "web"
  cpus   = 1
  memory = "64MiB"
  disk   = [{ name = "root", image = debvisor_image.base.name }, { name = "data", volume = debvisor_volume.data.name }]
  nic    = [{ network = debvisor_network.lan.name }]
  cloud_init = {
    user = [local.admin]
    file = [{ path = "/key", content_secret = debvisor_secret.key.name }]
  }
  wait_for_address = true
}
resource "debvisor_forward" "web" {
  name  = "web"
  vm    = debvisor_vm.web.name
  ports = ["tcp/30000:443"]
}
resource "terraform_data" "install" { triggers_replace = debvisor_vm.web.status.addresses[0] }
output "address" { value = debvisor_vm.web.status.guest_address }
`

func newTofuWeb(t *testing.T) (*harness.Cluster, *tofuDir) {
	c := harness.Start(t, harness.Options{Nodes: 1})
	c.Must("cluster", "set", "--forward-ports", "30000-31000")
	w := newTofuDir(t, c, tofuWeb)
	for _, release := range []string{"a", "b"} {
		w.write(release+".raw", strings.Repeat("\x00", 510)+"\x55\xaa"+strings.Repeat(release, 1<<20-512))
	}
	w.apply(`address = "10.`)
	return c, w
}

func TestTerraformConvergesAfterAReplacement(t *testing.T) {
	t.Parallel()
	c, w := newTofuWeb(t)
	w.wants(0, "apply -auto-approve -replace=debvisor_vm.web", "debvisor_forward.web will be updated")
	w.plansNothing()
	w.wants(0, "taint debvisor_vm.web")
	w.edit("tcp/30000", "tcp/30001")
	w.wants(0, "plan -out=saved")
	w.wants(0, "apply saved")
	w.plansNothing()

	w.edit(`release = "a"`, `release = "b"`)
	w.wants(1, "plan -replace=debvisor_vm.web", "replace_on_image_change", "tofu taint")
	w.edit("wait_for_address", "replace_on_image_change = true\n wait_for_address")
	w.apply("debvisor_vm.web must be replaced", "default/web-root")
	w.edit("debvisor_image.base.name", `"mistyped"`)
	w.wants(1, "apply -auto-approve", "mistyped")
	if shown := c.Must("vm", "show", "web", "-o", "json").Stdout; !strings.Contains(shown, "base-b") {
		t.Errorf("the VM lacks the new image: %s", shown)
	}
}

func TestTerraformEditsChangeOnlyWhatTheyName(t *testing.T) {
	t.Parallel()
	c, w := newTofuWeb(t)
	const oneChange = "0 added, 1 changed, 0 destroyed"
	w.edit("lan.name }]", "lan.name, firewalls = [debvisor_firewall.web.name] }]")
	if plan := w.wants(0, "plan"); strings.Contains(plan, "Changes to Outputs") {
		t.Errorf("the guest's address is unknown: %s", plan)
	}
	w.apply(oneChange)
	w.edit("web.name] }]", `web.name] }, { network = "lan" }]`)
	w.apply(oneChange)

	c.Must("secret-hook", "create", "all", "--secrets", "*", "--restart-vms")
	w.edit(`value = "first"`, "value = \"first\"\n description = \"new\"")
	w.apply(oneChange)
	if tasks := c.Must("task", "list", "-o", "json").Stdout; strings.Contains(tasks, ".restart") {
		t.Errorf("a description has fired the hook: %s", tasks)
	}
	w.edit(`"first"`, `"second"`)
	w.apply("restarts vm web")
	if tasks := c.Must("task", "list", "-o", "json").Stdout; !strings.Contains(tasks, ".restart") {
		t.Errorf("a value has not fired the hook: %s", tasks)
	}

	w.edit(`"leaver"`, `"successor", passwort = "x"`)
	plan := w.wants(0, "plan", "first boot", `main.tf:4: user has no attribute "passwort"`)
	if strings.Contains(plan, "Takes effect") {
		t.Errorf("the plan promises the edit: %s", plan)
	}
	w.edit(`passwort = "x"`, `ssh_authorized_keys = ["x"]`)
	w.wants(0, "plan", `no attribute "ssh_authorized_keys"`)
	w.edit(`, ssh_authorized_keys = ["x"]`, "")
	w.write("provider.tf", `provider "debvisor" { wait = "2s" }`)
	w.edit("wait_for_address = true", `wait_for_address = "192.0.2.0/24"`)
	w.apply("no address in 192.0.2.0/24")
}

const tofuNamedVMs = `
locals { names = [for vm in debvisor_vm.all : vm.name] }
resource "debvisor_vm" "all" {
  for_each = toset(["a", "b"])
  name     = each.key
  cpus     = 1
  memory   = "64MiB"
}
resource "debvisor_backup_policy" "named" {
  name     = "named"
  store    = "vault"
  cron     = "@yearly"
  vm_names = local.names
}
resource "debvisor_job" "action" {
  name   = "action"
  action = { verb = "vm.restart", vm_names = local.names }
}
resource "debvisor_job" "guest" {
  name  = "guest"
  guest = { command = ["/bin/true"], vm_names = [debvisor_vm.all["a"].name] }
}
`

func TestTerraformBindsEveryReferenceToAVMInOneApply(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 1})
	c.Must("backup-store", "create", "vault", "--url", t.TempDir(), "--recovery-key-out", t.TempDir()+"/key")
	w := newTofuDir(t, c, tofuNamedVMs)
	w.apply()
	w.wants(0, `apply -auto-approve -replace=debvisor_vm.all["a"]`)
	w.plansNothing()
	w.edit(`"b"]`, `"c"]`)
	w.apply()
	w.plansNothing()

	w.edit("@yearly", "@monthly")
	w.wants(0, "plan -out=saved")
	c.Must("backup-policy", "set", "named", "--vm-names", "a")
	w.wants(1, "apply saved", "plan again")
}
