//go:build lab

package libvirt_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// TestCloudInitUnderstandsTheSeed has the program read every field that the guest of
// a user would have it read.
func TestCloudInitUnderstandsTheSeed(t *testing.T) {
	t.Parallel()
	image, err := libvirt.Seed(&api.CloudInit{
		Hostname: "web", Packages: []string{"nginx"},
		Users:    []api.CloudInitUser{{Name: "ada", SSHKeys: []string{"ssh-ed25519 AAAA ada"}, Sudo: true, PasswordHash: "$6$x$y"}, {Name: "bob"}},
		Files:    []api.CloudInitFile{{Path: "/etc/motd", Content: "hello\n"}, {Path: "/usr/local/bin/x", Content: "#!/bin/sh\n", Mode: "0755"}},
		Commands: [][]string{{"systemctl", "restart", "nginx"}},
	}, "id-1", "default.web")
	if err != nil {
		t.Fatal(err)
	}
	good, bad := filepath.Join(t.TempDir(), "good"), filepath.Join(t.TempDir(), "bad")
	text := files(t, image)["user-data"]
	for path, content := range map[string]string{good: text, bad: strings.Replace(text, "lock_passwd: true", "lock_passwd: [1]", 1)} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := lab.CheckCloudConfig(t, good); err != nil {
		t.Errorf("%v, of\n%s", err, text)
	}
	if err := lab.CheckCloudConfig(t, bad); err == nil {
		t.Error("it takes a lock that is a list")
	}
}
