//go:build linux

package cli

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// withCustomer returns a provider, and the customer of its tenant acme.
func withCustomer(t *testing.T, tenantFlags string) (provider, customer *user, dir string) {
	t.Parallel()
	dir = t.TempDir()
	provider = userOfDev(t, dir)
	provider.must("backup-store create vault --url " + dir + "/vault --recovery-key-out " + dir + "/key")
	provider.must("tenant create acme --subnet auto " + tenantFlags)
	customer = provider.withNewKey("kim --role developer --tenant-only acme")
	return provider, customer, dir
}

func (u *user) upload(dir, name string, size int64) {
	u.t.Helper()
	u.must("image create " + name + " --format raw --file " + writeIn(u.t, dir, name+".raw", strings.Repeat(name[:1], int(size))))
}

func TestACustomerUsesOnlyTheSpaceThatItsQuotaNames(t *testing.T) {
	provider, customer, dir := withCustomer(t, "--quota disk=40MiB,pool.fast=8MiB")
	provider.must("pool create fast")
	provider.must("pool create private")
	provider.must("backup-store create other --url " + dir + "/other --recovery-key-out " + dir + "/key2")
	provider.must("tenant set acme --pools local,fast --backup-stores vault")
	customer.upload(dir, "base", 8*api.MiB)
	customer.must("vm create web --memory 64MiB --image base --disk 16MiB")
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	if _, err := w.Write(bytes.Repeat([]byte{0xEB, 0x63, 0x55, 0xAA}, int(8*api.MiB))); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	big := writeIn(t, dir, "big", strings.Repeat("x", int(17*api.MiB)))
	customer.refuses(map[string]string{
		"image create big --format raw --file " + big:                                     "quota exceeded for disk",
		"image create packed --file " + writeIn(t, dir, "packed.raw.gz", packed.String()): "quota",
		"vm snapshot create web all --memory":                                             "quota exceeded for disk",
		"volume create more --size 9MiB --pool fast":                                      "quota exceeded for pool fast",
		"volume move web-root --pool fast":                                                "quota exceeded for pool fast",
		"volume create more --size 1MiB --pool private":                                   "private is not among the pools",
		"volume move web-root --pool private":                                             "private is not among the pools",
		"backup create web --store other":                                                 "other is not among the backup stores",
		"backup-policy create p --all-vms --store other --cron @daily":                    "other is not among the backup stores",
	})
	if pools := customer.must("pool list").out; strings.Contains(pools, "private") {
		t.Errorf("the customer is offered %s", pools)
	}

	customer.must("backup create web --name first")
	customer.must("vm delete web")
	customer.says("tenant usage acme", "in the trash", "pool.fast")
	customer.refuses(map[string]string{"volume create more --size 20MiB": "purge the trash"})
	provider.says("tenant set acme --quota-disk 20MiB --plan", "is above its disk quota")
	provider.must("tenant set acme --quota-disk 20MiB")
	if health := provider.run(t, "health", "--tenant", "acme").out; !strings.Contains(health, "quota_exceeded") {
		t.Errorf("the image and the trash do not count in:\n%s", health)
	}
	provider.must("tenant set acme --quota-disk 30MiB")
	customer.must("backup restore first --start")
	customer.needsYes("vm rebuild web --image base") // the trash alone would exceed the quota
	customer.says("vm rebuild web --image base --yes", "purged from the trash", "rebuilt and running")
	if items := customer.must("trash list").out; strings.Count(items, ".volume.") != 1 {
		t.Errorf("the trash has %s", items)
	}
}

func TestACustomerCannotUndoWhatItsProviderHasSet(t *testing.T) {
	provider, customer, dir := withCustomer(t, "")
	customer.must("vm create web --memory 64MiB --disk 8MiB")
	customer.must("vm snapshot create web free")
	free := customer.lastChange("vm/web")
	customer.must("backup create web --name free")
	provider.must("vm disk set --tenant acme web root --write-iops-max 20")
	provider.must("vm set --tenant acme web --cpu-weight 10")
	provider.says("tenant set acme --read-iops-max 500 --network-bytes-max 1MiB --plan", "acme/web")
	provider.must("tenant set acme --read-iops-max 500 --network-bytes-max 1MiB")
	file := func(body string) string {
		return "apply -f " + writeIn(t, t.TempDir(), "vm.hcl", smallVM("other", body))
	}
	job := writeIn(t, dir, "job.hcl", "job \"j\" {\nevery = \"10s\"\naction {\nverb = \"restart\"\nvm_names = [\"web\"]\n}\n}\n")
	customer.refuses(map[string]string{
		"vm disk set web root --write-iops-max 0":                     "at most 20",
		"vm disk set web root --write-iops-max 21":                    "at most 20",
		"vm disk set web root --read-iops-max 501":                    "at most 500",
		"vm nic set web default --rate-limit 2MiB":                    "at most 1 MiB/s",
		"volume create pin --size 1MiB --node node1":                  "allow_placement",
		"vm create other --memory 64MiB --dedicated-cpus":             "whole cores",
		"vm disk attach web more --size 1MiB":                         "at most 20",
		"vm set web --cpu-weight 100":                                 "at most 10",
		"vm pause web":                                                "allow_placement",
		"vm create other --memory 64MiB --node node1":                 "pins the VM",
		file("priority = 1000"):                                       "raises the priority",
		file("placement { anti_affinity = { app = \"web\" } }"):       "limits the nodes",
		"backup-policy create p --all-vms --store vault --every 1m":   "15m",
		file("snapshots {\ncron = \"0,5 3 * * *\"\nkeep_last = 1\n}"): "15m",
		"apply -f " + job:                                             "15m",
		"tenant set acme --read-iops-max 0":                           "",
	})
	customer.must("vm disk set web root --write-iops-max 10")
	customer.must("vm disk set web root --write-iops-max 20")
	customer.refuses(map[string]string{fmt.Sprint("revert vm/web --to ", free): "at most 20"})
	customer.must("vm snapshot revert web free --yes")
	customer.must("backup restore free --name copy")
	for _, name := range []string{"web", "copy"} {
		if vm := customer.vmNamed(name); vm.Disks[0].WriteIOPSMax != 20 || vm.CPUWeight != 10 {
			t.Errorf("the former definition has come back as %+v", vm)
		}
	}
	customer.refuses(map[string]string{"vm disk set copy root --write-iops-max 0": "at most 20"})
	customer.says("tenant usage acme", "500 reads/s", "1 MiB/s")

	provider.must("vm disk set --tenant acme web root --write-iops-max 0")
	customer.must("vm disk set web root --write-iops-max 5000")
	customer.must("vm create template --memory 64MiB --disk 8MiB")
	customer.must("vm stop template")
	customer.refuses(map[string]string{"vm clone template linked --linked": "full clone"})
	customer.must("vm clone template full")
	customer.must("vm export template --out " + dir + "/out")
	customer.must("vm import " + dir + "/out --name back --new-macs")
	customer.must("volume import moved --file-format raw --file " + writeIn(t, dir, "disk.raw", strings.Repeat("x", int(api.MiB))))
	provider.must("tenant set acme --allow-placement --schedule-interval-min 1m")
	customer.must("vm clone template linked --linked")
	customer.must("vm pause web")
	customer.must("vm create pinned --memory 64MiB --node node1")
	customer.must("backup-policy create p --all-vms --store vault --every 1m")
}

func TestAPoolThatIsWithdrawnTakesNoMoreData(t *testing.T) {
	provider, customer, dir := withCustomer(t, "")
	provider.must("pool create fast")
	customer.upload(dir, "base", api.MiB)
	customer.must("vm create web --memory 64MiB --image base --disk 8MiB --pool fast")
	customer.must("vm stop web")
	provider.must("tenant set acme --pools local")
	customer.refuses(map[string]string{
		"vm disk resize web root --size 9MiB":     "fast is not among the pools",
		"vm rebuild web --image base --disk 9MiB": "fast is not among the pools",
	})
	customer.must("vm rebuild web --image base")
	customer.must("vm clone web copy")
	customer.saysWithout("volume show copy-root", "local", "fast")
}

func TestAnErasureNamesAllThatIsProtected(t *testing.T) {
	provider, customer, dir := withCustomer(t, "")
	customer.must("vm create web --memory 64MiB")
	customer.must("volume create data --size 1MiB")
	customer.must("vm protect web")
	customer.must("volume protect data")
	provider.exits(statusConflict, "tenant erase acme --yes", "vm web", "volume data", "debvisor vm unprotect web --tenant acme")
	file := writeIn(t, dir, "web.hcl", "vm \"web\" {\ntenant = \"acme\"\ncpus = 1\nmemory = \"64MiB\"\n}\n")
	provider.exits(statusConflict, "destroy --yes -f "+file, "debvisor vm unprotect web --tenant acme")
}

func TestTheClusterAllocatesAddressesAndPorts(t *testing.T) {
	provider, customer, dir := withCustomer(t, "")
	provider.must("cluster set --floating-ranges 192.0.2.10-192.0.2.11 --forward-ports 20000-20009")
	provider.must("tenant create shop")
	provider.must("tenant set shop --floating-ranges 198.51.100.0/30")
	provider.refuses(map[string]string{
		"tenant set acme --floating-ranges 198.51.100.2": "tenant shop",
		"tenant set acme --floating-ranges 192.0.2.11":   "cluster's",
	})
	provider.must("tenant set acme --floating-ranges 203.0.113.5")
	var network api.Network
	decodeJSON(t, customer.must("network show default -o json"), &network)
	fixed := strings.TrimSuffix(network.Subnets[0], "0/24") + "77"
	customer.must("vm create web --memory 64MiB --address " + fixed)
	customer.says("vm ip web", fixed)

	customer.says("forward create a --vm web --address auto --port tcp/80", "203.0.113.5")
	customer.says("forward create b --vm web --address auto --port tcp/80", "192.0.2.10")
	customer.must("forward delete a --yes")
	customer.says("forward create c --vm web --address auto --port tcp/80", "192.0.2.11")
	customer.says("forward create d --vm web --address auto --port tcp/80", "203.0.113.5")
	customer.refuses(map[string]string{
		"forward create e --vm web --address auto --port tcp/80":         "no floating address is free",
		"forward create e --vm web --address 198.51.100.1 --port tcp/80": "outside",
	})
	provider.refuses(map[string]string{"tenant set acme --floating-ranges 203.0.113.6": "would exclude"})
	customer.must("forward set b --address auto --port tcp/443")
	customer.says("forward show b", "192.0.2.10")

	for _, ports := range []string{`"tcp/auto:22"`, `"udp/auto:53", "tcp/auto:25", "tcp/auto:22"`} {
		file := writeIn(t, dir, "ssh.hcl", "forward \"ssh\" {\nvm = \"web\"\nports = ["+ports+"]\n}\n")
		customer.exits(2, "plan --detailed-exitcode -f "+file)
		customer.must("apply -f " + file)
		customer.must("plan --detailed-exitcode -f " + file)
		customer.says("forward show ssh", "tcp/20000:22")
	}
	customer.exits(statusError, "plan --detailed-exitcode")
}

func TestASuspendedTenantKeepsItsDataAndResumesAsItWas(t *testing.T) {
	provider, customer, dir := withCustomer(t, "--backup-store vault")
	provider.must("cost price-book create list --currency EUR --vm-hour 1")
	provider.must("tenant set acme --price-book list")
	customer.must("vm create web --memory 64MiB --disk 8MiB")
	customer.must("vm create idle --memory 64MiB --off")
	provider.must("tenant suspend acme --reason unpaid")
	provider.says("vm list --tenant acme", "stopped")
	provider.refuses(map[string]string{
		"vm start web --tenant acme": "tenant resume acme",
		"apply --tenant acme -f " + writeIn(t, dir, "new.hcl", "vm \"new\" {\ncpus = 1\nmemory = \"64MiB\"\n}\n"): "tenant resume acme",
	})
	customer.refuses(map[string]string{"vm list": "unpaid", "vm show web": "unpaid", "vm start web": "unpaid", "vm delete web": "unpaid",
		"backup list": "unpaid", "export": "unpaid", "tenant resume acme": ""})
	if all := customer.run(t, "vm", "list", "--all-tenants"); strings.Contains(all.out, "web") {
		t.Errorf("a list of all tenants has %s", all.out)
	}
	customer.says("tenant usage acme", "unpaid")
	customer.says("cost report --by vm", "acme/web")
	customer.must("whoami")
	customer.refuses(map[string]string{"task list": "contact your provider", "health": "unpaid"})

	provider.must("tenant resume acme")
	if list := customer.must("vm list").out; strings.Count(list, "running") != 1+strings.Count(list, "are running") ||
		customer.vmNamed("idle").Power != api.PowerOff {
		t.Errorf("after the resumption:\n%s", list)
	}
}

func TestARebuildKeepsAllButTheBootDiskAndCanBeUndone(t *testing.T) {
	_, customer, dir := withCustomer(t, "")
	customer.upload(dir, "old", api.MiB)
	customer.upload(dir, "new", api.MiB)
	file := func(image string) string {
		return " -f " + writeIn(t, dir, "web.hcl", "vm \"web\" {\ncpus = 1\nmemory = \"64MiB\"\nnic { network = \"default\" }\n"+
			"disk \"root\" {\nimage = \""+image+"\"\nsize = \"8MiB\"\n}\ndisk \"data\" { size = \"8MiB\" }\n"+
			"cloud_init { commands = [[\"mkfs\", \"/dev/vdb\"]] }\n}\n")
	}
	seed := func() string {
		var row struct{ Instance *api.Instance }
		decodeJSON(t, customer.must("vm show web -o json"), &row)
		return new(customer.vmNamed("web")).SeedID(row.Instance)
	}
	customer.must("apply" + file("old"))
	before, root, data, first := customer.vmNamed("web"), customer.idOf("volume", "web-root"), customer.idOf("volume", "web-data"), seed()
	customer.refuses(map[string]string{"apply" + file("new"): "vm rebuild web --image new", "vm rebuild web --image none": "none"})
	customer.needsYes("vm rebuild web --image new")
	undo := fmt.Sprint("revert vm/web --to ", before.Modified)
	customer.says("vm rebuild web --image new --yes", "may format", undo, "rebuilt and running")
	after := customer.vmNamed("web")
	if after.NICs[0].Addresses[0] != before.NICs[0].Addresses[0] || customer.idOf("volume", "web-data") != data ||
		customer.idOf("volume", "web-root") == root || seed() == first {
		t.Errorf("the rebuilt VM is %+v, with the instance-id %s", after, seed())
	}
	customer.must("plan --detailed-exitcode" + file("new"))

	customer.refuses(map[string]string{undo: "stop the VM first"})
	customer.must("vm stop web")
	customer.must(undo)
	customer.must("vm start web")
	if customer.idOf("volume", "web-root") != root || seed() != first {
		t.Errorf("the former disk is not back, or would run its first boot again as %s", seed())
	}
	customer.must("plan --detailed-exitcode" + file("old"))
}

func TestAnExportPlansNoChangeAndBuildsTheSameObjects(t *testing.T) {
	provider, customer, dir := withCustomer(t, "--backup-store vault --user kim --quota disk=1GiB,pool.local=500MiB")
	provider.must("tenant set acme --write-iops-max 100 --floating-ranges 203.0.113.5")
	customer.must("vm create web --memory 64MiB --disk 8MiB")
	customer.must("forward create web --vm web --address auto")
	customer.appliesOnce(dir, smallVM("declared", "nic { network = \"default\" }"))
	provider.must("vm create own --memory 64MiB")
	provider.must("secret put token --generate")
	value := strings.TrimSpace(provider.must("secret get token").out)

	all := provider.must("export").out
	if strings.Contains(all, value) || !strings.Contains(all, "secret token") {
		t.Errorf("the export has the secret's value, or does not name the secret:\n%s", all)
	}
	file := writeIn(t, dir, "all.hcl", all)
	provider.must("plan --detailed-exitcode -f " + file)
	provider.refuses(map[string]string{"apply --prune -f " + file: "named set"})
	for _, own := range []string{customer.must("export").out, provider.must("export --tenant acme").out} {
		if !strings.Contains(own, `vm "web"`) || strings.Contains(own, `vm "own"`) || strings.Contains(own, `backup_store "`) {
			t.Errorf("the export of the tenant is:\n%s", own)
		}
	}
	provider.must("role create nothing")
	none := provider.withNewKey("nobody --role nothing").must("export").out
	if strings.Contains(none, "{") || strings.Contains(none, "token") {
		t.Errorf("a key without permissions exports:\n%s", none)
	}
	customer.must("plan --detailed-exitcode -f " + writeIn(t, dir, "acme.hcl", customer.must("export").out))

	empty := userOfDev(t, t.TempDir())
	empty.must("apply --yes -f " + writeIn(t, dir, "copy.hcl", strings.ReplaceAll(all, dir+"/vault", dir+"/second")))
	empty.must("secret put token --generate")
	if copied := strings.ReplaceAll(empty.must("export").out, dir+"/second", dir+"/vault"); copied != all {
		t.Errorf("the new cluster has\n%s\ninstead of\n%s", copied, all)
	}
}
