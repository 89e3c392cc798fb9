//go:build linux

package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/crypto/bcrypt"

	"github.com/debvisor/debvisor/api"
)

const (
	adasKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHUbDYjIGRgLlHDyaGdoAZpaLZmHyXkZi6XWmVgxGJEZ ada@home"
	bobsKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIJ6Q0s3mT0bYc1h0m2m3n4o5p6q7r8s9t0u1v2w3x4y5 bob"
)

// createdVM is the VM that "vm create" with these flags asks for, and what it printed.
// With --plan the cluster answers with a plan of it.
func createdVM(t *testing.T, args ...string) (api.VM, outputOf) {
	t.Helper()
	var vm api.VM
	f := newFakeCluster(t, map[string]any{"PUT /v1/vms/web": func(body []byte) any {
		if err := json.Unmarshal(body, &vm); err != nil {
			t.Error(err)
		}
		if strings.Contains(strings.Join(args, " "), "--plan") {
			return api.Plan{Changes: []api.Change{{Kind: api.KindVM, Key: "default/web", After: body}}}
		}
		return vm
	}})
	got := f.command(t, append([]string{"vm", "create", "web", "--image", "debian", "--no-wait"}, args...)...)
	return vm, got
}

func TestAGuestIsMadeThatOneCanSignInTo(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	keys := writeIn(t, dir, "keys", "# of the house\n"+adasKey+"\n\n"+`from="10.0.0.0/8" `+bobsKey+"\n")
	whole := writeIn(t, dir, "seed.hcl", `cloud_init {
  hostname = "shop"
  packages = ["nginx"]
  user "ada" {
    ssh_keys = ["`+adasKey+`"]
  }
  file "/etc/shop.key" {
    content = secret("shop/key")
  }
}
`)
	files := []api.CloudInitFile{{Path: "/etc/shop.key", ContentSecret: "shop.key"}}
	for args, want := range map[string]*api.CloudInit{
		"":                                    nil,
		"--hostname front --package curl,vim": {Hostname: "front", Packages: []string{"curl", "vim"}},
		"--ssh-key KEY":                       {Users: []api.CloudInitUser{{Name: "debian", Sudo: true, SSHKeys: []string{adasKey}}}},
		"--user ops --ssh-key " + keys:        {Users: []api.CloudInitUser{{Name: "ops", Sudo: true, SSHKeys: []string{adasKey, `from="10.0.0.0/8" ` + bobsKey}}}},
		"--cloud-init " + whole:               {Hostname: "shop", Packages: []string{"nginx"}, Users: []api.CloudInitUser{{Name: "ada", SSHKeys: []string{adasKey}}}, Files: files},
		"--cloud-init " + whole + " --user ada --ssh-key " + keys + " --hostname front --package vim": {Hostname: "front", Packages: []string{"nginx", "vim"}, Files: files,
			Users: []api.CloudInitUser{{Name: "ada", SSHKeys: []string{adasKey, adasKey, `from="10.0.0.0/8" ` + bobsKey}}}},
	} {
		fields := strings.Fields(args)
		for i := range fields {
			fields[i] = strings.Replace(fields[i], "KEY", adasKey, 1)
		}
		vm, got := createdVM(t, fields...)
		if got.status != statusDone {
			t.Errorf("%s: status %d: %s", args, got.status, got.err)
		} else if diff := cmp.Diff(want, vm.CloudInit); diff != "" {
			t.Errorf("%s (-want +got):\n%s", args, diff)
		}
	}
}

func TestAPasswordOfAGuestIsHashedAndNeverShown(t *testing.T) {
	t.Parallel()
	file := writeIn(t, t.TempDir(), "password", "canary örtagård\n")
	for _, format := range []string{"table", "json", "yaml"} {
		vm, got := createdVM(t, "--user", "ada", "--password-file", file, "--plan", "-o", format)
		if got.status != statusDone || vm.CloudInit == nil || len(vm.CloudInit.Users) != 1 {
			t.Fatalf("%s: status %d, %s: %+v", format, got.status, got.err, vm.CloudInit)
		}
		hash := vm.CloudInit.Users[0].PasswordHash
		if err := bcrypt.CompareHashAndPassword([]byte(hash), []byte("canary örtagård")); err != nil || !strings.HasPrefix(hash, "$2y$") {
			t.Errorf("%s: the hash is %q: %v", format, hash, err)
		}
		if strings.Contains(got.out+got.err, "canary") || strings.Contains(got.out+got.err, "$2") || !strings.Contains(got.out, "(not shown)") || !strings.Contains(got.out, "ada") {
			t.Errorf("%s shows\n%s%s", format, got.out, got.err)
		}
	}
}

func TestNobodyIsLockedOutByAMistake(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	private := writeIn(t, dir, "id", "-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\n")
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"--user", "ada"}, "account ada has no credentials"},
		{[]string{"--ssh-key", private}, "id.pub"},
		{[]string{"--ssh-key", "ssh-ed25519 AAAA ada"}, "neither a public key"},
		{[]string{"--ssh-key", writeIn(t, dir, "odd", adasKey+"\nhello\n")}, "line 2"},
		{[]string{"--ssh-key", writeIn(t, dir, "none", "\n")}, "contains no public key"},
		{[]string{"--password-file", writeIn(t, dir, "empty", "\n")}, "is empty"},
		{[]string{"--password-file", writeIn(t, dir, "long", strings.Repeat("x", 73))}, "72 bytes"},
		{[]string{"--ask-password"}, "--password-file"},
		{[]string{"--ask-password", "--password-file", private}, "ask-password"},
		{[]string{"--cloud-init", t.TempDir()}, "contains no .hcl files"},
		{[]string{"--cloud-init", writeIn(t, dir, "user-data", "#cloud-config\npackages: [vim]\n")}, "cloud_init { ... }"},
		{[]string{"--cloud-init", writeIn(t, dir, "vm.hcl", "cloud_init {\n  hostnam = \"x\"\n}\n")}, "vm.hcl:2:3"},
	} {
		if vm, got := createdVM(t, c.args...); got.status == statusDone || !strings.Contains(got.err, c.want) || vm.Name != "" {
			t.Errorf("%q: status %d, want %q: %s", c.args, got.status, c.want, got.err)
		}
	}
}
