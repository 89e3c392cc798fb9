//go:build e2e

package cluster_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/inventory/inventorytest"
)

const wikiApp = `# Wiki
image "wiki" {
  url      = "%s"
  checksum = "sha256:%x"
  format   = "raw"
}
volume "data" {
  name = "${var.name}-data"
  pool = "local"
  size = "8MiB"
}
vm "server" {
  name   = var.name
  cpus   = 1
  memory = "64MiB"
  disk "root" { image = "wiki" }
  disk "data" { volume = "${var.name}-data" }
}
`

// publisher serves a catalog that the real minisign has signed.
type publisher struct {
	*scannedCluster
	dir, url string
}

func newPublisher(t *testing.T) *publisher {
	p := &publisher{dir: t.TempDir()}
	server := httptest.NewServer(http.FileServer(http.Dir(p.dir)))
	t.Cleanup(server.Close)
	p.url = server.URL
	c := harness.Start(t, harness.Options{})
	for _, n := range c.Nodes {
		n.Configure("outbound_allow = [\"127.0.0.1/32\"]\noutbound_http = true\n")
	}
	p.scannedCluster = withFeed(t, c, "probe")
	p.minisign("-G", "-W", "-p", filepath.Join(p.dir, "key.pub"))
	p.do("catalog create corp --url " + p.url + "/index.json --keys " + strings.Split(p.read("key.pub"), "\n")[1])
	return p
}

func (p *publisher) do(command string) string {
	p.t.Helper()
	return p.Must(strings.Fields(command)...).Stdout
}

func (p *publisher) refuses(command, culprit string) {
	p.t.Helper()
	if r := p.Run(strings.Fields(command)...); r.Status == 0 || !strings.Contains(r.Stderr, culprit) {
		p.t.Fatalf("want a refusal about %s: %v", culprit, r)
	}
}

func (p *publisher) await(command, text string) {
	p.t.Helper()
	harness.Until(p.t, 2*time.Minute, command+" says "+text, func() (bool, string) {
		r := p.Run(strings.Fields(command)...)
		return strings.Contains(r.Stdout, text), r.String()
	})
}

func (p *publisher) minisign(args ...string) {
	if r := harness.RunProgram(p.t, nil, "minisign", append(args, "-s", filepath.Join(p.dir, "key"))...); r.Status != 0 {
		p.t.Fatal(r)
	}
}

func (p *publisher) read(name string) string {
	raw, err := os.ReadFile(filepath.Join(p.dir, name))
	if err != nil {
		p.t.Fatal(err)
	}
	return string(raw)
}

func (p *publisher) write(name, content string) {
	if err := os.WriteFile(filepath.Join(p.dir, name), []byte(content), 0o600); err != nil {
		p.t.Fatal(err)
	}
}

// release publishes a version whose image has the same version of the package probe.
func (p *publisher) release(version string) {
	disk := inventorytest.Disk("debian:13", "probe "+version)
	p.write(version+".raw", string(disk))
	p.write("wiki@"+version+".hcl", fmt.Sprintf(wikiApp, p.url+"/"+version+".raw", sha256.Sum256(disk)))
	p.do("catalog build --name corp " + p.dir)
	p.minisign("-S", "-m", filepath.Join(p.dir, "index.json"))
	p.do("catalog update corp")
}

func TestACatalogIsGoverned(t *testing.T) {
	t.Parallel()
	p := newPublisher(t)
	p.release("1.0")
	old := p.read("index.json")
	p.do("compliance rule create all --all-vms --require signed_image --max-score 6.9 --enforce refuse")
	p.refuses("app install corp/wiki", probeCVE)
	p.Must("compliance", "rule", "set", "all", "--accept", "name="+probeCVE+" until=2099-01-01 reason=unused")
	p.do("app install corp/wiki")

	p.write("withdrawn.txt", "wiki@1.0 loses pages")
	p.release("1.1")
	p.await("alert list -o json", api.EventAppWithdrawn)
	p.await("app list", "running")
	p.refuses("app install corp/wiki@1.0 --name other", "loses pages")
	p.do("catalog set corp --approved wiki@1.0")
	p.refuses("app upgrade wiki --version 1.1", "approved")
	p.Must("catalog", "set", "corp", "--tenants", "default", "--approval", "name=default approved=wiki")
	p.do("app upgrade wiki")
	p.reaches(api.VulnClean, api.KindVM, "wiki", time.Minute)
	p.do("tenant create shop")
	p.refuses("app install corp/wiki --tenant shop", "no catalog")

	p.release("1.2")
	own := strings.Replace(p.read("wiki@1.2.hcl"), "# Wiki", `variable "name" { default = "own" }`, 1)
	p.do("apply -f " + p.file("own.hcl", []byte(strings.ReplaceAll(own, `"wiki"`, `"own"`))))
	p.refuses("app install corp/wiki --name own", "take over")

	p.write("index.json", old)
	p.refuses("catalog update corp", "altered")
	p.minisign("-S", "-m", filepath.Join(p.dir, "index.json"))
	p.refuses("catalog update corp", "older")
	p.await("app list", "1.2")
}

func TestAnUpgradeSurvivesCrashesOrIsAborted(t *testing.T) {
	t.Parallel()
	p := newPublisher(t)
	p.release("1.0")
	p.do("app install corp/wiki")
	p.release("1.1")
	p.do("app install corp/wiki --name other") // imports the image
	p.do("vm rename wiki renamed")
	var vm struct {
		api.VM
		Instance api.Instance
	}
	read := func() {
		if err := json.Unmarshal([]byte(p.do("vm show renamed -o json")), &vm); err != nil {
			t.Fatal(err)
		}
	}
	read()
	host := p.Node(vm.Instance.Owner)
	host.Kill()
	p.do("app upgrade wiki --no-wait")
	p.do("catalog set corp --withdrawn wiki@1.1")
	host.Start()
	p.await("app show wiki -o json", `"problem"`)
	p.await("vm show renamed -o json", `"state": "running"`)
	read()
	if vm.Disks[0].Name != "root" {
		t.Fatalf("an aborted upgrade left %+v", vm.Disks)
	}
	before := vm.Modified

	p.do("catalog set corp --withdrawn wiki@0.9")
	host.Kill()
	p.do("app upgrade wiki --no-wait")
	leader := p.Leader(p.Others(host)...)
	leader.Kill()
	host.Start()
	leader.Start()
	p.await("app show wiki", "(corp/wiki@1.1) is running")
	read()
	if vm.Disks[0].Name != "root-2" || vm.Disks[1].Volume != "wiki-data" {
		t.Fatalf("the upgrade left %+v", vm.Disks)
	}

	p.do("vm stop renamed")
	p.do(fmt.Sprintf("revert vm/renamed --to %d --yes", before))
	p.await("app show wiki", "degraded")
	p.do("app upgrade wiki --version 1.0")
	p.await("app show wiki", "(corp/wiki@1.0) is running")
	read()
	if vm.Disks[0].Name != "root" {
		t.Errorf("the undo left %+v", vm.Disks)
	}

	host.Kill()
	p.do("app remove wiki")
	p.refuses("app install corp/wiki@1.0 --no-wait", "still shutting down")
	host.Start()
	p.do("app install corp/wiki@1.0")
}

func (p *publisher) vm(name string) (vm api.VM) {
	if err := json.Unmarshal([]byte(p.do("vm show "+name+" -o json")), &vm); err != nil {
		p.t.Fatal(err)
	}
	return vm
}

func (p *publisher) hasDisks(want string) {
	p.t.Helper()
	var names []string
	for _, d := range p.vm("wiki").Disks {
		names = append(names, d.Name)
	}
	if got := strings.Join(names, " "); got != want {
		p.t.Fatalf("the disks are %q, want %q", got, want)
	}
}

func TestAnAppFollowsRestoresAndChangedDevices(t *testing.T) {
	t.Parallel()
	p := newPublisher(t)
	p.release("1.0")
	p.do("app install corp/wiki")
	p.do("backup-store create vault --url " + t.TempDir() + " --recovery-key-out " + filepath.Join(t.TempDir(), "key"))
	p.do("backup create wiki --store vault --name before")
	p.do("vm snapshot create wiki early")
	with := func(blocks string) string {
		return strings.TrimSuffix(p.read("wiki@1.0.hcl"), "}\n") + strings.ReplaceAll(blocks, ";", "\n") + "\n}\n"
	}
	p.write("wiki@1.0.1.hcl", with(`nic { network = "a" };disk "x" { size = "1MiB" }`))
	p.write("wiki@1.0.2.hcl", with(`nic { network = "b" };nic { network = "a" }`))
	p.release("1.1")
	if r := p.Must("app", "upgrade", "wiki", "--yes"); !strings.Contains(r.Stderr, "wiki.early") {
		t.Errorf("no warning names the snapshot: %v", r)
	}
	p.do("vm stop wiki")
	p.do("backup restore before --replace --start --yes")
	p.await("app show wiki", "degraded")
	p.do("app upgrade wiki --version 1.0")
	p.hasDisks("root data")

	p.do("vm disk detach wiki data --yes")
	p.await("app show wiki", "degraded")
	p.do("network create a --driver nat --subnet 10.1.0.0/24")
	p.do("network create b --driver nat --subnet 10.2.0.0/24")
	p.do("app upgrade wiki --version 1.0.1")
	before := p.vm("wiki")
	p.do("app upgrade wiki --version 1.0.2")
	if nic := p.vm("wiki").NICs[1]; nic.MAC != before.NICs[0].MAC || nic.Addresses[0] != before.NICs[0].Addresses[0] {
		t.Errorf("%+v became %+v", before.NICs[0], nic)
	}
	p.do("app upgrade wiki --version 1.0.1")
	p.hasDisks("root data x")

	p.do("app remove wiki --yes")
	p.do("trash restore vm/wiki")
	p.do("app install corp/wiki@1.0.1")
	p.hasDisks("root data x")
	if p.vm("wiki").ID != before.ID {
		t.Error("the restored VM was not used again")
	}
}
