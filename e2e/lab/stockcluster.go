package lab

import (
	_ "embed"
	"fmt"
	"net"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// SharedMountOptions mount the 9p shares of StartMixedCluster.
const SharedMountOptions = "trans=virtio,msize=131072"

//go:embed stock-cluster-boot.sh
var clusterBoot string

// StartStockCluster boots node1 to node3 as containers that have the packages of relations installed. It does not wait for them.
// They share the directory /nas, which has the subdirectories vms and backups, and their gateway 10.0.0.254 leads nowhere.
func StartStockCluster(t testing.TB, relations string) []*StockHost {
	t.Helper()
	return startCluster(t, clusterBoot, relations)
}

// StartMixedCluster is StartStockCluster with an emulated machine as node2, which has Debian's kernel, AppArmor and Intel's watchdog.
// A reset reboots it. It has the subdirectories of /nas as the 9p shares "vms" and "backups".
func StartMixedCluster(t testing.TB, relations string) []*StockHost {
	t.Helper()
	hosts := startCluster(t, "mixed=yes\n"+clusterBoot, relations)
	hosts[1].Emulated = true
	return hosts
}

func startCluster(t testing.TB, boot, relations string) (hosts []*StockHost) {
	t.Helper()
	host := startStock(t, stockRoot, boot, relations)
	for n := 1; n <= 3; n++ {
		h := host(n)
		h.Name = fmt.Sprint("node", n)
		hosts = append(hosts, h)
	}
	return hosts
}

// SetPower switches a host of StartStockCluster "on" or "off", without waiting. Unlike a real power cut, it loses no cached writes.
func (h *StockHost) SetPower(state string) error {
	_, err := fmt.Fprintln(h.orders, state, h.Name)
	return err
}

// ListenBeside opens a TCP port on the switch of a host that has booted.
func (h *StockHost) ListenBeside(address string) (listener net.Listener, err error) {
	namespace, err := os.Open(h.network)
	if err != nil {
		return nil, err
	}
	defer func() { _ = namespace.Close() }()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so no other goroutine runs in that namespace
		err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			listener, err = net.Listen("tcp", address)
		}
	}()
	<-done
	return listener, err
}
