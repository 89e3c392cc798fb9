//go:build e2e

package cluster_test

import (
	"bytes"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// publishedFiles fills a directory as a publisher would, and returns a reader of its files.
func publishedFiles(t *testing.T, dir string) func(name string) []byte {
	t.Helper()
	cmd := exec.Command("sh", "-ec", `head -c 1M /dev/urandom | tr '\037\050' ab >disk.raw; gzip -k disk.raw
qemu-img convert -f raw -O qcow2 disk.raw disk.qcow2; gzip -k disk.qcow2; qemu-img convert -f raw -O vmdk disk.raw disk.vmdk
echo '<html>Not found</html>' >page.qcow2; printf 070701000000 | gzip >initrd; sha512sum disk.* >SHA512SUMS`)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return func(name string) []byte {
		content, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return content
	}
}

func TestPublishedImagesArriveByFileURLAndHCL(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip("requires qemu-img")
	}
	dir := t.TempDir()
	read, path := publishedFiles(t, dir), func(name string) string { return filepath.Join(dir, name) }
	mirror := httptest.NewServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(mirror.Close)
	c := harness.Start(t, harness.Options{Nodes: 1})
	c.Nodes[0].Configure("outbound_allow = [\"127.0.0.0/8\"]\noutbound_http = true\n")
	url, sums := mirror.URL+"/", mirror.URL+"/SHA512SUMS"
	holds := func(image, file string) {
		t.Helper()
		c.Must("image", "export", image, "--file", path(image+".out"))
		if !bytes.Equal(read(image+".out"), read(file)) {
			t.Errorf("image %s is not %s", image, file)
		}
	}
	for i, test := range []struct{ args, holds string }{
		{"--file " + path("disk.raw.gz") + " --checksum " + sums, "disk.raw"},
		{"--file " + path("disk.raw.gz") + " --format raw", "disk.raw.gz"},
		{"--file " + path("initrd"), "initrd"},
		{"--url " + url + "disk.raw.gz --checksum " + path("SHA512SUMS"), "disk.raw"},
		{"--url " + url + "disk.raw.gz --format raw --checksum " + sums, "disk.raw.gz"},
		{fmt.Sprintf("--url %sdisk.qcow2.gz --format qcow2 --sha256 %X", url, sha256.Sum256(read("disk.qcow2.gz"))), "disk.qcow2"},
	} {
		c.Must(strings.Fields(fmt.Sprintf("image create i%d %s", i, test.args))...)
		holds(fmt.Sprint("i", i), test.holds)
	}
	for args, want := range map[string]string{
		"--plan --file " + path("page.qcow2"):                                    "an HTML page",
		"--file " + path("disk.raw") + " --checksum " + strings.Repeat("0", 128): "checksum mismatch",
	} {
		if r := c.Run(strings.Fields("image create bad " + args)...); r.Status == 0 || !strings.Contains(r.Stderr, want) {
			t.Errorf("want it refused with %q:\n%v", want, r)
		}
	}

	text := fmt.Sprintf("image \"upload\" {\n checksum = \"%x\"\n}\nimage \"vmdk\" {\n url = %q\n checksum = %q\n}\n"+
		"vm \"web\" {\n cpus = 1\n memory = \"64MiB\"\n disk \"root\" {\n image = \"vmdk\"\n}\n}\n",
		sha512.Sum512(read("disk.raw.gz")), url+"disk.vmdk", sums)
	if err := os.WriteFile(path("images.hcl"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Must("apply", "-f", path("images.hcl"))
	c.Must("image", "upload", "upload", "--file", path("disk.raw.gz"))
	holds("upload", "disk.raw")
	waitRunning(t, c.Client(time.Minute), "web", 2*time.Minute)
	if r := c.Must("plan", "-f", path("images.hcl")); strings.Contains(r.Stdout, "sha256") {
		t.Errorf("the imported images differ from their declarations:\n%v", r)
	}
}
