package lab

import (
	_ "embed"
	"fmt"
	"path/filepath"
	"testing"
)

const cryptPackages = "libvirt-daemon-system,libvirt-clients,qemu-system-x86,qemu-utils,nftables,e2fsprogs,lvm2," +
	"thin-provisioning-tools,mdadm,cryptsetup,systemd-cryptsetup,clevis-luks,clevis-systemd,clevis-tpm2,tang,socat"

//go:embed stock-crypt-boot.sh
var cryptBoot string

// StartCryptHosts boots two emulated machines with libvirt, cryptsetup and a TPM, and a Tang server outside of them.
// Their empty disks have serial numbers, which stock-crypt-boot.sh lists.
func StartCryptHosts(t testing.TB) (first, second *StockHost) {
	t.Helper()
	host := startStock(t, networkRoot, cryptBoot, cryptPackages)
	return host(2), host(3)
}

// SetTang switches the Tang server of StartCryptHosts "on" or "off", without waiting.
func (h *StockHost) SetTang(state string) error {
	_, err := fmt.Fprintln(h.orders, state)
	return err
}

// WorkDir has the files of StartCryptHosts: HOST-SERIAL.disk for each disk, and the thumbprint of the Tang server.
func (h *StockHost) WorkDir() string { return filepath.Dir(h.control) }
