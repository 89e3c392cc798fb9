//go:build lab

package cluster_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/lab"
)

const proxmoxUUID = "8f2c1e0a-5b7d-4c39-9a61-0d3e7b5f2a14"

func succeeds(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%q: %v: %s", args, err, out)
	}
}

func writeProxmoxConfig(t *testing.T, dir string, lines ...string) string {
	t.Helper()
	path := filepath.Join(dir, "100.conf")
	if err := os.WriteFile(path, []byte("name: web\nmemory: 256\n"+strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// The guest has a static address on ens18, and mounts by disk ID.
func TestRealProxmoxGuestBootsUnchanged(t *testing.T) {
	t.Parallel()
	g := startGuests(t)
	g.endAddressServers()
	dir := t.TempDir()
	succeeds(t, "cp", lab.UdevGuestFor(t).Disk, filepath.Join(dir, "vm-100-disk-0.qcow2"))
	conf := writeProxmoxConfig(t, dir, "scsihw: virtio-scsi-single", "scsi0: local:100/vm-100-disk-0.qcow2,size=48M",
		"net0: virtio=BC:24:11:00:00:18,bridge=vmbr0", "smbios1: uuid="+proxmoxUUID, "boot: order=scsi0;net0")
	g.Must("network", "create", "inside", "--driver", "nat", "--subnet", "10.80.0.0/24")
	g.Must("vm", "import", conf, "--network", "vmbr0=inside")
	g.Must("vm", "nic", "set", "web", "bc:24:11:00:00:18", "--address", lab.UdevGuestAddress)
	g.Must("vm", "start", "web")
	g.vm = waitRunning(t, g.conn, "web", time.Minute)
	g.booted(t)
	const identity = "cat /sys/class/dmi/id/product_uuid; ls /boot; ip -4 addr show ens18"
	g.asks(identity, "(?s)"+proxmoxUUID+".*vmlinuz.*"+lab.UdevGuestAddress)
	g.asks("(echo reached | nc -l -p 7 &); sleep 1", "")
	succeeds(t, "nsenter", "--net="+g.lab.Nodes()[g.owner()].NetNS(), "bash", "-c", "grep -q reached </dev/tcp/"+lab.UdevGuestAddress+"/7")

	g.Must("vm", "migrate", "web", "--copy-storage")
	g.Must("vm", "snapshot", "create", "web", "moved", "--memory")
	g.Must("vm", "snapshot", "rollback", "web", "moved", "--yes")
	g.vm = waitRunning(t, g.conn, "web", time.Minute)
	g.asks("ping -c 1 -w 20 10.80.0.1", "1 packets received")
	arguments, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", g.qemu()))
	if !bytes.Contains(arguments, []byte(proxmoxUUID)) {
		t.Errorf("after a migration and a rollback, QEMU lacks the SMBIOS UUID: %v", err)
	}
}

func TestRealProxmoxVariablesAndTPMStateArrive(t *testing.T) {
	t.Parallel()
	g := startGuests(t)
	guest := lab.VariablesGuestFor(t)
	dir := t.TempDir()
	writeEFIDisk(t, filepath.Join(dir, "vm-100-disk-0.qcow2"), "imported")
	writeTPMVolume(t, filepath.Join(dir, "vm-100-disk-1"), "imported")
	succeeds(t, "truncate", "-s", "4M", filepath.Join(dir, "vm-100-disk-2"))
	g.Must("vm", "import", writeProxmoxConfig(t, dir, "bios: ovmf", "machine: q35", "virtio0: local-lvm:vm-100-disk-2",
		"efidisk0: local:100/vm-100-disk-0.qcow2", "tpmstate0: local-lvm:vm-100-disk-1,size=4M,version=v2.0"))
	g.Must("image", "create", "vmlinuz", "--file", guest.Kernel, "--format", api.FormatRaw)
	g.Must("image", "create", "initrd", "--file", guest.Initrd, "--format", api.FormatRaw)
	vms := client.Resource[api.VM](g.conn, api.KindVM)
	vm, _, err := vms.Get(t.Context(), api.DefaultTenant, "web", client.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	vm.Disks[0].BootOrder = 0
	vm.Boot = &api.DirectBoot{Kernel: "vmlinuz", Initrd: "initrd", Args: lab.KernelArgs}
	if _, err := vms.Put(t.Context(), vm); err != nil {
		t.Fatal(err)
	}
	g.Must("vm", "start", "web")
	g.booted(t)
	readFromFirmware(g.asks, "imported")
}

// writeEFIDisk writes a padded qcow2 volume with variableFile, in the 2 MiB build's format where the host has that.
func writeEFIDisk(t *testing.T, path, value string) {
	t.Helper()
	store, err := os.ReadFile("/usr/share/OVMF/OVMF_VARS.fd")
	if err != nil {
		store, err = os.ReadFile("/usr/share/OVMF/OVMF_VARS_4M.fd")
	}
	if err != nil {
		t.Fatal(err)
	}
	const vendorAndName = "\x79\xfc\xc8\xcf\x2e\xbe\xdc\x4d\x97\xf0\x9f\x98\xbf\xe2\x98\xa0P\x00r\x00o\x00o\x00f\x00\x00\x00"
	header := slices.Concat([]byte{0xaa, 0x55, 0x3f, 0, 7}, make([]byte, 31), []byte{12, 0, 0, 0, byte(len(value)), 0, 0, 0})
	copy(store[100:], append(header, vendorAndName+value...))
	raw := filepath.Join(t.TempDir(), "raw")
	if err := os.WriteFile(raw, append(store, make([]byte, 1<<20)...), 0o600); err != nil {
		t.Fatal(err)
	}
	succeeds(t, "qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, path)
}

// writeTPMVolume lets swtpm store a value in a volume, with the backend that Proxmox VE uses.
func writeTPMVolume(t *testing.T, path, value string) {
	t.Helper()
	succeeds(t, "truncate", "-s", "4M", path)
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), "tpm"), os.NewFile(uintptr(pair[1]), "tpm")
	defer func() { _ = ours.Close() }()
	swtpm := exec.CommandContext(t.Context(), "swtpm", "chardev", "--tpm2", "--fd", "3", "--tpmstate", "backend-uri=file://"+path,
		"--flags", "not-need-init,startup-clear")
	swtpm.ExtraFiles = []*os.File{theirs}
	err = swtpm.Start()
	_ = theirs.Close()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = swtpm.Process.Kill(); _ = swtpm.Wait() }()
	for _, body := range []string{tpmDefine, fmt.Sprintf(tpmWrite, value)} {
		command, _ := hex.DecodeString(fmt.Sprintf("8002%08x%s", 6+len(body)/2, body))
		if _, err := ours.Write(command); err != nil {
			t.Fatal(err)
		}
		response := make([]byte, 64)
		if _, err := ours.Read(response); err != nil || binary.BigEndian.Uint32(response[6:]) != 0 {
			t.Fatalf("swtpm answers %x: %v", response, err)
		}
	}
}
