package lab

import (
	"bytes"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

//go:embed stock-power-boot.sh
var powerBoot string

// StartPowerHost boots an emulated machine with libvirt, which can be reset by its watchdog and powered off and on.
func StartPowerHost(t testing.TB) *StockHost {
	t.Helper()
	return startStock(t, stockRoot, powerBoot, "libvirt-daemon-system, qemu-system-x86, qemu-utils, nftables")(2)
}

// Monitor sends a command to the QEMU of StartPowerHost, without waiting.
func (h *StockHost) Monitor(command string) error {
	_, err := fmt.Fprintln(h.orders, command)
	return err
}

// HasPoweredOff reports whether the kernel of StartPowerHost has ever powered it off.
func (h *StockHost) HasPoweredOff() bool {
	console, _ := os.ReadFile(filepath.Join(filepath.Dir(h.control), h.Name+".log")) // there is none before the boot
	return bytes.Contains(console, []byte("reboot: Power down"))
}
