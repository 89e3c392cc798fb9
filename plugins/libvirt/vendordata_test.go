package libvirt_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// runBootHook runs the vendor-data below a folder that stands for the guest's root, and returns the commands that it ran there.
func runBootHook(t *testing.T, seed api.CloudInit, setUpBefore bool) (root, commands string) {
	t.Helper()
	root = t.TempDir()
	const record = "#!/bin/sh\necho \"${0##*/} $*\"\n"
	guest := map[string]string{
		"bin/getent":                 "#!/bin/sh\ncase $* in 'group admin'|*' root') exit 0;; esac\nexit 2\n",
		"bin/useradd":                record,
		"bin/systemd-run":            record,
		"run/systemd/netif/leases/2": "ADDRESS=10.0.0.2\nDOMAINNAME=vm.internal\n",
		"run/systemd/netif/links/2":  "NETWORK_FILE=/run/systemd/network/10-netplan-enp1s0.network\nNETWORK_FILE_DROPINS=\"\"\n",
		"run/systemd/netif/leases/3": "DOMAINNAME=office.example\n",
		"run/systemd/netif/links/3":  "NETWORK_FILE=/run/systemd/network/10-netplan-enp2s0.network\n",
	}
	if setUpBefore {
		guest["var/lib/cloud/instance/sem/config_users_groups"] = ""
	}
	for name, content := range guest {
		if err := os.MkdirAll(filepath.Join(root, filepath.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, name), []byte(content), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	inRoot := strings.NewReplacer("/var/", root+"/var/", "/run/", root+"/run/", "/etc/", root+"/etc/")
	cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", inRoot.Replace(seedFile(t, seed, "vendor-data")))
	cmd.Env = []string{"PATH=" + root + "/bin:/usr/bin:/bin"}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return root, string(out)
}

// These tests run files that they have just written, which fails if a parallel test forks meanwhile.

func TestTheSeedCreatesAUserWhoseNameIsAGroup(t *testing.T) {
	seed := api.CloudInit{Users: []api.CloudInitUser{{Name: "root"}, {Name: "admin"}, {Name: "ada"}, {Name: "'; echo x"}},
		Network: staticNetwork}
	if _, ran := runBootHook(t, seed, false); ran != "useradd --create-home --no-user-group -- admin\n" {
		t.Errorf("the hook ran %q", ran)
	}
}

func TestTheSeedSetsTheSearchDomainOnClusterNetworks(t *testing.T) {
	root, ran := runBootHook(t, api.CloudInit{}, false)
	if strings.Count(ran, "\n") != 1 || !strings.HasSuffix(ran, " resolvectl domain 2 vm.internal\n") {
		t.Errorf("the hook ran %q", ran)
	}
	text, err := os.ReadFile(root + "/etc/systemd/network/10-netplan-enp1s0.network.d/debvisor.conf")
	if err != nil || string(text) != "[Network]\nDomains=vm.internal\n" {
		t.Errorf("the setting for later boots is %q: %v", text, err)
	}
}

func TestTheSeedLeavesAnExistingGuestAlone(t *testing.T) {
	if _, ran := runBootHook(t, api.CloudInit{Users: []api.CloudInitUser{{Name: "admin"}}}, true); ran != "" {
		t.Errorf("the hook ran %q", ran)
	}
}
