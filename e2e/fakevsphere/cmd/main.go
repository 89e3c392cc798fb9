//go:build e2e

// Command cmd runs a simulated vCenter with a few VMs until it is interrupted. See docs/testing.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/debvisor/debvisor/e2e/fakevsphere"
)

var (
	dir     = flag.String("dir", "build/vsphere", "directory for the raw disks and the file env")
	diskMiB = flag.Int64("disk-mib", 16, "size of each disk")
	rate    = flag.Int("rate-mib", 0, "MiB per second of each export; 0: unlimited")
	boot    = flag.String("boot", "", "raw file for the disk of the VM web")
	esxi    = flag.Bool("esxi", false, "simulate one ESXi host instead of a vCenter")
)

func main() {
	flag.Parse()
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := os.MkdirAll(*dir, 0o700); err != nil {
		return err
	}
	server, err := fakevsphere.Start(ctx, *esxi)
	if err != nil {
		return err
	}
	defer server.Close()
	vms, err := addVMs(ctx, server)
	if err != nil {
		return err
	}
	if *rate > 0 {
		server.Disturb(fakevsphere.Faults{Grain: func(context.Context, string, int, int64) bool {
			<-time.After(time.Second / time.Duration(16**rate))
			return true
		}})
	}
	control := httptest.NewServer(powerSwitches(vms))
	defer control.Close()
	var env []byte
	for _, variable := range append(server.Env(), "VSPHERE_CONTROL="+control.URL) {
		env = fmt.Appendf(env, "export %s'\n", strings.Replace(variable, "=", "='", 1))
	}
	file := filepath.Join(*dir, "env")
	if err := os.WriteFile(file, env, 0o600); err != nil {
		return err
	}
	fmt.Printf("Ready. In another shell, run: . %s\n", file)
	<-ctx.Done()
	return os.Remove(file)
}

func addVMs(ctx context.Context, server *fakevsphere.Server) (map[string]*fakevsphere.VM, error) {
	vms := map[string]*fakevsphere.VM{}
	for i, vm := range []*fakevsphere.VM{
		{Name: "web", Folder: "Shop", Running: true},
		{Name: "db", Folder: "Shop", Running: true, Disks: []string{""}},
		{Name: "proxy", Folder: "Shop", Network: fakevsphere.PortGroup},
		{Name: "File Server", Folder: "Office", Running: true},
		{Name: "legacy", Folder: "Office", Running: true},
		{Name: "vault", Folder: "Office"},
	} {
		vm.Disks = append(vm.Disks, "")
		for n := range vm.Disks {
			vm.Disks[n] = filepath.Join(*dir, fmt.Sprintf("%s-%d.raw", vm.Name, n))
			if err := fakevsphere.RandomDisk(vm.Disks[n], *diskMiB<<20, uint64(10*i+n)); err != nil {
				return nil, err
			}
		}
		if vm.Name == "web" && *boot != "" {
			vm.Disks[0] = *boot
		}
		if *esxi {
			vm.Folder = ""
			vm.Network = ""
		}
		if err := server.Add(ctx, vm); err != nil {
			return nil, err
		}
		vms[vm.Name] = vm
	}
	vms["File Server"].Edit(func(vm *mo.VirtualMachine) {
		vm.Config.GuestId = "windows2019srv_64Guest"
		vm.Config.Firmware = "efi"
	})
	vms["legacy"].Edit(func(vm *mo.VirtualMachine) { vm.Guest.ToolsRunningStatus = "guestToolsNotRunning" })
	vms["vault"].Edit(func(vm *mo.VirtualMachine) { vm.Config.KeyId = &types.CryptoKeyId{KeyId: "1"} })
	return vms, nil
}

// powerSwitches serves POST /VM/on and /VM/off.
func powerSwitches(vms map[string]*fakevsphere.VM) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /{vm}/{power}", func(w http.ResponseWriter, r *http.Request) {
		err := errors.New("there is no such VM")
		if vm := vms[r.PathValue("vm")]; vm != nil {
			err = vm.Power(r.Context(), r.PathValue("power") == "on")
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
		}
	})
	return mux
}
