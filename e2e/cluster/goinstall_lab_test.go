//go:build lab

package cluster_test

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/mod/module"
	"golang.org/x/mod/zip"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

var deploymentFile = regexp.MustCompile(`src: (docs/deployment/[^,]+), dst: ([^, ]+)`)

// TestABinaryFromGoInstallBootsAVMOnDebian follows the reference's steps to install without the package.
func TestABinaryFromGoInstallBootsAVMOnDebian(t *testing.T) {
	lab.Require(t)
	root := harness.Root(t)
	version := strings.TrimSpace(readFile(t, filepath.Join(root, "internal/release/VERSION")))
	binary := goInstall(t, module.Version{Path: "github.com/debvisor/debvisor", Version: "v" + version})

	h := stockHost{lab.StartStockContainer(t, packageRelations(t, buildPackage(t, newVersion))), t}
	h.until("true")
	h.must("apt-get update")
	h.must("apt-get install --yes libvirt-daemon-system qemu-system-x86 qemu-utils nftables dnsmasq-base iproute2")
	h.put(binary, "upload")
	h.must("install upload /usr/bin/debvisor")
	for _, file := range deploymentFile.FindAllStringSubmatch(readFile(t, filepath.Join(root, "packaging/nfpm.yaml")), -1) {
		h.put(filepath.Join(root, file[1]), "upload")
		h.must("install -D -m 644 upload " + file[2])
	}
	h.must("systemd-tmpfiles --create debvisor.conf; systemctl daemon-reload")
	hasText(t, h.must("debvisor version"), version)

	h.must("debvisor init --name plain --default-network --key-file /root/admin.key </dev/null >printed")
	h.must("grep -o 'export DEBVISOR_ADDR=.*' printed >session")
	h.must("systemctl enable --now debvisor")
	report := h.must("debvisor doctor --smoke")
	hasText(t, report, "the guest wrote to its serial console")
	if strings.Contains(report, "simulated") {
		t.Errorf("the guest was not a real one:\n%s", report)
	}
}

// goInstall publishes HEAD in a module proxy made of files, installs the command from there, and returns the path of the binary.
// The dependencies come from this machine's module cache.
func goInstall(t *testing.T, published module.Version) string {
	t.Helper()
	var archive bytes.Buffer
	if err := zip.CreateFromVCS(&archive, published, harness.Root(t), "HEAD", ""); err != nil {
		t.Fatal(err)
	}
	proxy := t.TempDir()
	versions := filepath.Join(proxy, published.Path, "@v")
	if err := os.MkdirAll(versions, 0o700); err != nil {
		t.Fatal(err)
	}
	files := map[string]string{
		"list":                      published.Version,
		published.Version + ".info": `{"Version":"` + published.Version + `"}`,
		published.Version + ".mod":  hostCommand(t, "git", "show", "HEAD:go.mod"),
		published.Version + ".zip":  archive.String(),
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(versions, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	cache := filepath.Join(strings.TrimSpace(hostCommand(t, "go", "env", "GOMODCACHE")), "cache/download")
	bin := t.TempDir()
	hostCommand(t, "env", "GOBIN="+bin, "GOMODCACHE="+t.TempDir(), "GOPROXY=file://"+proxy+",file://"+cache, "GOSUMDB=off",
		"go", "install", "-modcacherw", published.Path+"/cmd/debvisor@latest")
	return filepath.Join(bin, "debvisor")
}
