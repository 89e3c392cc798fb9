//go:build lab

package lab_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/lab"
)

// TestADiscBootsAndHandsOver: the machine prints the text of the disc, and then
// looks for something else to boot.
func TestADiscBootsAndHandsOver(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	if _, err := lab.BootDisc(strings.Repeat("x", 256)); err == nil {
		t.Error("a text that is longer than its place is taken")
	}
	const text = "this is the disc"
	disc, err := lab.BootDisc(text)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	iso, console := filepath.Join(dir, "disc.iso"), filepath.Join(dir, "console")
	if err := os.WriteFile(iso, disc, 0o600); err != nil {
		t.Fatal(err)
	}
	machine := exec.CommandContext(t.Context(), "qemu-system-x86_64", "-accel", "tcg", "-machine", "q35", "-m", "32", "-nodefaults", "-display", "none",
		"-cdrom", iso, "-boot", "d", "-serial", "file:"+console, "-debugcon", "file:"+filepath.Join(dir, "bios"), "-global", "isa-debugcon.iobase=0x402")
	if err := machine.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = machine.Process.Kill(); _ = machine.Wait() }()
	for deadline := time.Now().Add(time.Minute); ; <-time.After(20 * time.Millisecond) {
		printed, _ := os.ReadFile(console)
		bios, _ := os.ReadFile(filepath.Join(dir, "bios"))
		if strings.Contains(string(printed), "DISC-BOOTED "+text+"\r\n") && strings.Contains(string(bios), "No bootable device") {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("it printed %q, and its BIOS says:\n%s", printed, bios)
		}
	}
}
