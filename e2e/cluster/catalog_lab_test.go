//go:build lab

package cluster_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// The lab's guest stands in for Debian's image. It has no boot loader, so the VM gets its kernel before it starts.
func TestVMSSHLogsInToACatalogImageOnTheDefaultNetwork(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	ssh, err := exec.LookPath("ssh")
	if err != nil {
		t.Skip("requires an OpenSSH client")
	}
	guest, l, dir := lab.CloudGuestFor(t), lab.StartLibvirt(t, 1), t.TempDir()
	c := harness.Start(t, harness.Options{Nodes: 1, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), "cluster"), Args: []string{
		"--default-network", "--image", "vmlinuz=" + guest.Kernel, "--image", "initrd=" + guest.Initrd, "--libvirt-socket", l.Sockets()[0]}})
	mirrorDebian(t, c, []byte(readFile(t, guest.Disk)))
	key := filepath.Join(dir, "key")
	hostCommand(t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
	onNode := "#!/bin/sh\nexec nsenter --net=" + l.Nodes()[0].NetNS() + " " + ssh + " -F none \"$@\"\n"
	if err := os.WriteFile(filepath.Join(dir, "ssh"), []byte(onNode), 0o700); err != nil {
		t.Fatal(err)
	}
	c.Env = append(c.Env, "PATH="+dir+":"+os.Getenv("PATH"))

	c.Must("vm", "create", "web", "--image", "debian-13", "--ssh-key", key+".pub", "--off")
	vms := client.Resource[api.VM](c.Client(time.Minute), api.KindVM)
	vm, _, err := vms.Get(t.Context(), api.DefaultTenant, "web", client.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	vm.Power, vm.Boot = api.PowerOn, &api.DirectBoot{Kernel: "vmlinuz", Initrd: "initrd", Args: lab.KernelArgs}
	if _, err := vms.Put(t.Context(), vm); err != nil {
		t.Fatal(err)
	}
	harness.Until(t, 5*time.Minute, "a login", func() (bool, string) {
		r := c.Run("vm", "ssh", "web", "-i", key, "--option", "BatchMode=yes", "--option", "StrictHostKeyChecking=accept-new",
			"--option", "UserKnownHostsFile="+filepath.Join(dir, "known_hosts"), "--", "echo $(id -un)@$(hostname); exit 7")
		return r.Status == 7 && strings.Contains(r.Stdout, "debian@web"), r.String()
	})
	contains(t, c.Must("vm", "ip", "web"), vm.NICs[0].Addresses[0])
}
