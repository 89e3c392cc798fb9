package lab

import (
	"bytes"
	"context"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const stockLogBytes = 6000 // of a host's console, shown when a test fails

var (
	//go:embed stock-root.sh
	stockRoot string
	//go:embed stock-boot.sh
	stockBoot string
	//go:embed stock-kvm-boot.sh
	kvmBoot string
	//go:embed stock-network-root.sh
	networkRoot string
	//go:embed stock-network-boot.sh
	networkBoot string
	//go:embed stock-network-container.sh
	networkContainer string
	//go:embed stock-storage-root.sh
	storageRoot string
)

// StockHost is a Debian 13 machine with systemd as process 1 and Debian's own settings.
type StockHost struct {
	Name     string
	Address  string
	Emulated bool // set for the machine of StartMixedCluster

	network string // path of the network namespace that reaches it
	key     string
	control string    // SSH's control socket
	orders  io.Writer // standard input of the boot script
}

// StartStockHosts boots two hosts on a private network and ends them with the test. It does not wait for them.
//
// The first is a container: it is fast, and can install the packages that relations names (as in a Depends field)
// without a network. The second is an emulated machine with Debian's kernel, so it has AppArmor, the device mapper
// and a watchdog. It has those packages installed, and an empty disk /dev/vdb.
func StartStockHosts(t testing.TB, relations string) (container, machine *StockHost) {
	t.Helper()
	host := startStock(t, stockRoot, stockBoot, relations)
	return host(1), host(2)
}

// StartStockContainer boots the container of StartStockHosts alone.
func StartStockContainer(t testing.TB, relations string) *StockHost {
	t.Helper()
	return startStock(t, stockRoot, "container_only=yes\n"+stockBoot, relations)(1)
}

// StartKVMHost boots the machine of StartStockHosts alone, on one emulated CPU with AMD-V, so that it has a working /dev/kvm.
func StartKVMHost(t testing.TB, relations string) *StockHost {
	t.Helper()
	return startStock(t, stockRoot, kvmBoot, relations)(2)
}

// StartNetworkHost boots an emulated machine that has every network backend installed, and can reboot. Its NICs eth1 to eth3
// are unconfigured, on a switch whose address 10.0.1.254 serves DHCP.
func StartNetworkHost(t testing.TB) *StockHost {
	t.Helper()
	return startStock(t, networkRoot, networkBoot, "")(2)
}

// StartNetworkContainer boots that host as a container. It runs at full speed, but has only eth1, and may lack bonds and VLANs.
func StartNetworkContainer(t testing.TB) *StockHost {
	t.Helper()
	return startStock(t, networkRoot, networkContainer, "")(2)
}

// StartStorageHost boots the machine of StartNetworkHost with NFS and SMB servers, which are stopped, and two NVMe disks.
// Their serial numbers are "good" and "bad".
func StartStorageHost(t testing.TB) *StockHost {
	t.Helper()
	const packages = "nfs-kernel-server,samba,cifs-utils,mdadm,lvm2,thin-provisioning-tools,dmsetup,smartmontools,e2fsprogs,nftables"
	return startStock(t, networkRoot+storageRoot, networkBoot, packages)(2)
}

// Beside returns the words that run a command on the host's switch.
func (h *StockHost) Beside() []string { return []string{"nsenter", "--net=" + h.network} }

func startStock(t testing.TB, build, boot, relations string) func(n int) *StockHost {
	t.Helper()
	Require(t)
	sum := sha256.Sum256([]byte(build + relations))
	roots, err := unpackedOnce(t.Context(), fmt.Sprintf("stock-%x", sum[:6]), func(ctx context.Context, work string) (string, error) {
		out := filepath.Join(work, "roots")
		return out, run(ctx, work, "bash", "-c", build, "stock-root", out, relations)
	})
	if err != nil {
		t.Fatal(err)
	}
	work := t.TempDir()
	pid, orders := bootStockHosts(t, boot, roots, work)
	return func(n int) *StockHost {
		return &StockHost{
			Name: fmt.Sprint("host", n), Address: fmt.Sprint("10.0.0.", n), orders: orders,
			network: fmt.Sprintf("/proc/%d/ns/net", pid), key: filepath.Join(roots, "key"), control: filepath.Join(work, fmt.Sprint(n)),
		}
	}
}

// bootStockHosts returns the ID of the process that holds the hosts' namespaces, and its standard input.
func bootStockHosts(t testing.TB, boot, roots, work string) (int, io.Writer) {
	t.Helper()
	group, err := stockCgroup()
	if err != nil {
		t.Fatalf("create a cgroup for the hosts: %v", err)
	}
	t.Cleanup(func() {
		if err := errors.Join(group.Close(), removeCgroup(group.Name())); err != nil {
			t.Errorf("remove the hosts' cgroup: %v", err)
		}
	})
	var output bytes.Buffer
	cmd := exec.Command("unshare", "--cgroup", "bash", "-c", boot, "stock-boot", roots, work)
	cmd.Stdout, cmd.Stderr = &output, &output
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWNET, UseCgroupFD: true, CgroupFD: int(group.Fd()),
	}
	input, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatalf("boot the hosts: %v", err)
	}
	t.Cleanup(func() {
		if err := errors.Join(input.Close(), cmd.Wait()); err != nil {
			t.Errorf("the hosts ended with %v: %s", err, &output)
		}
		for _, name := range []string{"host1.log", "host2.log", "host3.log"} {
			if raw, err := os.ReadFile(filepath.Join(work, name)); err == nil && t.Failed() {
				t.Logf("%s ends with:\n%s", name, raw[max(0, len(raw)-stockLogBytes):])
			}
		}
	})
	return cmd.Process.Pid, input
}

// stockCgroup creates a cgroup of version 2 below that of this process.
func stockCgroup() (*os.File, error) {
	mounts, err := exec.Command("findmnt", "--types=cgroup2", "--first-only", "--noheadings", "--output=TARGET").Output()
	if err != nil {
		return nil, fmt.Errorf("find the cgroup2 file system: %w", err)
	}
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	_, own, _ := strings.Cut("\n"+string(groups), "\n0::")
	own, _, _ = strings.Cut(own, "\n")
	dir, err := os.MkdirTemp(filepath.Join(strings.TrimSpace(string(mounts)), own), "debvisor-stock-")
	if err != nil {
		return nil, err
	}
	return os.Open(dir)
}

func removeCgroup(top string) error {
	var dirs []string
	err := filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			dirs = append(dirs, path)
		}
		return err
	})
	for _, dir := range slices.Backward(dirs) {
		err = errors.Join(err, os.Remove(dir))
	}
	return err
}

// Run runs a shell script as root, in root's home directory, and returns its combined output. input may be nil.
func (h *StockHost) Run(ctx context.Context, script string, input io.Reader) (string, error) {
	cmd := exec.CommandContext(ctx, "nsenter", "--net="+h.network, "ssh", "-F", "none", "-i", h.key)
	for _, option := range []string{
		"BatchMode=yes", "IdentitiesOnly=yes", "IdentityAgent=none", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null",
		"LogLevel=error", "KexAlgorithms=curve25519-sha256", "ServerAliveInterval=30",
		"ControlMaster=auto", "ControlPersist=60", "ControlPath=" + h.control,
	} {
		cmd.Args = append(cmd.Args, "-o", option)
	}
	cmd.Args = append(cmd.Args, "root@"+h.Address, script)
	cmd.Stdin = input
	cmd.WaitDelay = 10 * time.Second // the shared connection keeps the pipes open when ctx ends
	out, err := cmd.CombinedOutput()
	return string(out), err
}
