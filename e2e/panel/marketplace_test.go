//go:build e2e

package panel_test

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
	"time"

	"aead.dev/minisign"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/internal/service/app/lib/appcatalog"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/inventory/inventorytest"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln/vulntest"
)

func TestAnAppIsScannedInstalledUpgradedAndRemoved(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{Nodes: 1})
	c.Nodes[0].Configure(`outbound_allow = ["127.0.0.0/8"]` + "\noutbound_http = true\n")
	p := newPublisher(t)
	p.write(t, "kev.json", vulntest.KEV(time.Now()))
	p.write(t, "Debian/all.zip", vulntest.Zip(time.Now(),
		vulntest.Advisory{ID: "CVE-2026-1000", Ecosystem: "Debian:13", Package: "openssl", Fixed: "3.5.2-1", Severity: "high"},
		vulntest.Advisory{ID: "CVE-2026-1001", Ecosystem: "Debian:13", Package: "openssl", Severity: "low"}))
	const password = "canary tramway olive quartz"
	c.Must("user", "create", "kim", "--role", "developer", "--tenant-only", "default")
	c.Must("user", "password", "kim", "--password-file", p.write(t, "password", []byte(password)))
	c.Must("apply", "-f", p.write(t, "prices.hcl", []byte("tenant \"default\" {\nprice {\ncurrency = \"EUR\"\ncpu_hour = \"0.01\"\n}\n}\n")))
	c.Must("vm", "create", "stopped", "--off")
	browse(t, c, "marketplace.mjs", shots(t, "marketplace"),
		"PANEL_FIRST="+password, "PANEL_MIRROR="+p.url, "PANEL_FILES="+p.dir, "PANEL_PUBLISHER="+p.key)
}

const wikiApp = `# A wiki for café menus
variable "password" {
  type        = string
  description = "Secret with the administrator's password"
}
variable "cpus" {
  type    = number
  default = 1
  validation {
    condition     = var.cpus <= 4
    error_message = "Use at most 4 vCPUs."
  }
}
variable "tls" {
  type    = bool
  default = true
}
variable "packages" {
  type    = list(string)
  default = ["git"]
}
image "wiki" {
  url    = %q
  sha256 = "%x"
  format = "raw"
}
volume "data" {
  name = "${var.name}-data"
  pool = "local"
  size = "8MiB"
}
vm "wiki" {
  name   = var.name
  cpus   = var.cpus
  memory = "128MiB"
  disk "root" {
    image = "wiki"
    size  = "8MiB"
  }
  disk "data" { volume = "${var.name}-data" }
  cloud_init {
    packages = var.packages
    file "/etc/wiki" { content = secret(var.password) }
  }
}
output "url" {
  value       = "${var.tls ? "https" : "http"}://${var.name}.example.org"
  description = "Address of the wiki"
}
`

// publisher serves a directory with the signed indexes 1.json and 2.json. The second adds wiki 2.0.0, which has a newer openssl.
type publisher struct{ dir, url, key string }

func newPublisher(t *testing.T) publisher {
	t.Helper()
	public, private, err := minisign.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	server := httptest.NewServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(server.Close)
	p := publisher{dir: dir, url: server.URL, key: public.String()}
	apps := fstest.MapFS{}
	for serial := uint64(1); serial <= 2; serial++ {
		n := fmt.Sprint(serial)
		disk := inventorytest.Disk("debian:13", "openssl 3.5."+n+"-1")
		p.write(t, n+".raw", disk)
		apps["wiki/"+n+".0.0.hcl"] = &fstest.MapFile{Data: fmt.Appendf(nil, wikiApp, p.url+"/"+n+".raw", sha256.Sum256(disk))}
		index := &api.CatalogIndex{Format: api.CatalogFormat, Name: "corp", Serial: serial, Expires: time.Now().AddDate(0, 3, 0)}
		builder := appcatalog.Builder{Files: apps, Warn: func(text string) { t.Log(text) }}
		if err := builder.Build(t.Context(), index); err != nil {
			t.Fatal(err)
		}
		raw, err := appcatalog.Encode(index)
		if err != nil {
			t.Fatal(err)
		}
		p.write(t, n+".json", raw)
		p.write(t, n+".json.minisig", minisign.Sign(private, raw))
	}
	return p
}

func (p publisher) write(t *testing.T, name string, content []byte) (path string) {
	t.Helper()
	path = filepath.Join(p.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func (p publisher) addCatalog(t *testing.T, c *harness.Cluster) {
	t.Helper()
	c.Must("apply", "-f", p.write(t, "apps.hcl", fmt.Appendf(nil, "catalog \"corp\" {\nurl = %q\nkeys = [%q]\n}\n", p.url+"/1.json", p.key)))
}
