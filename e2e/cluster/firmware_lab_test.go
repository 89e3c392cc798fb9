//go:build lab

package cluster_test

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins/dir"
)

const (
	sealedVM = `
vm "web" {
  cpus     = 1
  memory   = "256MiB"
  firmware = "uefi"
  tpm      = true
  boot {
    kernel = "vmlinuz"
    initrd = "initrd"
    args   = %q
  }
  disk "root" {
    size = "16MiB"
    pool = "everywhere"
  }
}
`
	mountVariables = "mount -t efivarfs none /mnt 2>/dev/null; "
	variableFile   = "/mnt/Proof-cfc8fc79-be2e-4ddc-97f0-9f98bfe298a0" // Linux does not make variables of this vendor immutable

	// TPM 2.0 commands for an NV index of eight bytes, with the owner's empty password.
	tpmPassword = "00000009" + "40000009" + "0000" + "00" + "0000"
	tpmDefine   = "0000012a" + "40000001" + tpmPassword + "0000" + "000e" + "01500016" + "000b" + "00020002" + "0000" + "0008"
	tpmWrite    = "00000137" + "40000001" + "01500016" + tpmPassword + "0008%x0000"
	tpmRead     = "0000014e" + "40000001" + "01500016" + tpmPassword + "0008" + "0000"
)

// tpmCommand is a shell command that sends a TPM command, and prints the response in hexadecimal.
func tpmCommand(body string) string {
	return fmt.Sprintf("echo 8002%08x%s | xxd -r -p >/tmp/c; (dd if=/tmp/c >&3; dd count=1 <&3) 3<>/dev/tpm0 2>/dev/null | xxd -p",
		6+len(body)/2, body)
}

// TestRealUEFIVariablesAndTPMStateFailOver turns on HA for a running guest, which writes both, loses its host, and reads them on
// another. Then it returns to the host that has outdated files, and is cloned.
func TestRealUEFIVariablesAndTPMStateFailOver(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	guest := lab.VariablesGuestFor(t)
	harness.Isolated(t, func(t *testing.T) {
		s := makeRealHosts(t)
		s.createSealed(guest)
		s.Must("vm", "set", "web", "--ha", api.HALease)
		first, shell := s.shellOf("web", 0)
		if first.Guard != api.HALease {
			t.Fatalf("the guard is %q", first.Guard)
		}
		shell(tpmCommand(tpmDefine), "80020000001300000000")
		storeInFirmware(shell, "first-01")

		host := slices.IndexFunc(s.Nodes, func(n *harness.Node) bool { return n.Name == first.Owner })
		s.lost = s.Nodes[host]
		s.unplug(host)
		second, shell := s.shellOf("web", first.Gen)
		if second.Owner == first.Owner {
			t.Fatalf("the VM is still on %s", first.Owner)
		}
		readFromFirmware(shell, "first-01")
		storeInFirmware(shell, "second-2")

		s.boot(host, first.OwnerEpoch)
		s.Must("cluster", "set", "--migration-compression", "zstd")
		s.Must("vm", "migrate", "web", "--to", first.Owner)
		s.Must("drill", "web", "--yes")
		_, shell = s.shellOf("web", second.Gen+1)
		readFromFirmware(shell, "second-2")

		s.Must("vm", "stop", "web", "--force")
		s.Must("vm", "clone", "web", "copy")
		s.Must("vm", "start", "copy")
		_, shell = s.shellOf("copy", 0)
		shell(mountVariables+"cat "+variableFile, "second-2")
		shell(tpmCommand(tpmRead), "80010000000a0000028b") // its TPM has no such index
	})
}

func storeInFirmware(shell func(command, want string), value string) {
	shell(mountVariables+`printf '\7\0\0\0%s' `+value+" >/tmp/v; dd if=/tmp/v of="+variableFile+"; echo status-$?", "status-0")
	shell(tpmCommand(fmt.Sprintf(tpmWrite, value)), "80020000001300000000")
	shell("sleep 5", "") // the time within which a change leaves the node
}

func readFromFirmware(shell func(command, want string), value string) {
	shell(mountVariables+"cat "+variableFile, value)
	shell(tpmCommand(tpmRead), hex.EncodeToString([]byte(value)))
}

func (s *realHosts) createSealed(guest lab.Guest) {
	s.t.Helper()
	pool := filepath.Join(s.Dir, "everywhere")
	file := filepath.Join(s.Dir, "web.hcl")
	if err := os.Mkdir(pool, 0o711); err != nil {
		s.t.Fatal(err)
	}
	for path, content := range map[string]string{filepath.Join(pool, dir.SharedMark): "", file: fmt.Sprintf(sealedVM, lab.KernelArgs)} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			s.t.Fatal(err)
		}
	}
	s.Must("pool", "create", "everywhere", "--path", pool, "--shared")
	s.Must("image", "create", "vmlinuz", "--file", guest.Kernel, "--format", api.FormatRaw)
	s.Must("image", "create", "initrd", "--file", guest.Initrd, "--format", api.FormatRaw)
	s.Must("apply", "-f", file)
}

// shellOf waits until a VM has booted at a later generation. The function runs a command there, until its output matches.
func (s *realHosts) shellOf(vm string, after uint64) (i *api.Instance, shell func(command, want string)) {
	s.t.Helper()
	g := &guests{t: s.t, conn: s.asked()}
	harness.Until(s.t, 4*time.Minute, vm+" runs", func() (bool, string) {
		i = instanceOf(s.t, g.conn, vm)
		return i != nil && i.Gen > after && i.State == api.InstanceRunning, fmt.Sprintf("%+v", i)
	})
	console, err := g.conn.Console(s.t.Context(), api.DefaultTenant, vm, false)
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = console.Close() }()
	timer := time.AfterFunc(4*time.Minute, func() { _ = console.Close() })
	defer timer.Stop()
	for lines := bufio.NewScanner(console); lines.Scan(); {
		if strings.Contains(lines.Text(), "tick ") {
			return i, func(command, want string) { g.asksVM(vm, command, want) }
		}
	}
	s.t.Fatalf("%s has not booted", vm)
	return nil, nil
}
