//go:build lab

package cluster_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	emulatedTimeout = 10 * time.Minute
	emulatedWitness = "10.9.0.3:7443"
)

// emulatedSite is two emulated hosts with libvirt, and a witness that runs on this machine. It needs harness.Isolated.
type emulatedSite struct {
	*harness.Cluster
	t      *testing.T // the test or subtest that is running
	timing string     // of Raft, on all nodes
	links  []string   // link N is a bridge with the network 10.9.N.0/24; the cluster uses the first
	hosts  [2]*emulatedMachine
}

func shellIn(t *testing.T, dir, script string) {
	t.Helper()
	if result := harness.RunProgram(t, nil, "sh", "-ec", "cd "+dir+"; "+script); result.Status != 0 {
		t.Fatal(result)
	}
}

func emulatedMAC(link, number int) string { return fmt.Sprintf("52:54:00:09:%02x:%02x", link, number) }

// newEmulatedSite creates the links and starts the witness. It comes first, so that a node at full speed leads.
func newEmulatedSite(t *testing.T, timing string, links ...string) *emulatedSite {
	for i, link := range links {
		harness.IP(t, "link", "add", link, "address", emulatedMAC(i, 3), "up", "type", "bridge")
		harness.IP(t, "address", "add", fmt.Sprintf("10.9.%d.3/24", i), "dev", link)
	}
	dir := t.TempDir()
	s := &emulatedSite{t: t, timing: timing, links: links}
	s.Cluster = harness.Own(t, dir, "DEBVISOR_ADDR="+emulatedWitness, "DEBVISOR_CACERT="+dir+"/witness/data/ca.pem",
		"DEBVISOR_KEY_FILE="+dir+"/admin.key")
	witness := s.Add("witness", emulatedWitness)
	witness.Append(fmt.Sprintf("timing = %q\n", timing))
	// do would log the join token.
	s.Must("init", "--witness", "--name", "witness", "--advertise", emulatedWitness, "--data-dir", witness.DataDir(),
		"--key-file", dir+"/admin.key")
	s.ReadKey(dir + "/admin.key")
	witness.Start()
	return s
}

// bootHosts adds libvirt and debvisor to the hardware, and does not wait for the hosts.
func (s *emulatedSite) bootHosts(hardware lab.Host, scripts ...string) {
	hardware.MemoryMiB = 2048
	hardware.Modules = slices.Concat(hardware.Modules, []string{"bridge", "tun", "vxlan", "nf_tables", "nf_conntrack_bridge",
		"nft_meta_bridge", "nft_ct", "nft_masq", "nft_chain_nat", "nft_reject_inet", "nft_fib_inet"})
	hardware.Programs = slices.Concat(hardware.Programs,
		[]string{"qemu-img", "qemu-nbd", "prlimit", "flock", "virsh", "libvirtd", "qemu-system-x86_64", "tc", "nft"})
	hardware.Copies = []string{"/usr/lib/*/libvirt/connection-driver/libvirt_driver_qemu.so", "/usr/lib/*/qemu/accel-*.so",
		"/usr/share/libvirt/cpu_map", "/usr/share/qemu/*.bin", "/usr/share/qemu/keymaps", "/usr/share/seabios/*.bin",
		"/usr/lib/ipxe/qemu/efi-virtio.rom",
		"/usr/lib/*/qemu/hw-display-virtio-gpu.so", "/usr/lib/*/qemu/hw-display-virtio-gpu-pci.so",
		"/usr/lib/*/qemu/hw-display-virtio-vga.so"}
	hardware.Files = map[string][]byte{"/usr/bin/debvisor": []byte(readFile(s.t, harness.Binary(s.t)))}
	scripts = slices.Concat(scripts, []string{"emulated-libvirt.sh"})
	for i := range s.hosts {
		s.hosts[i] = s.boot(fmt.Sprint("node", i+1), i+1, hardware, scripts...)
	}
}

func (s *emulatedSite) joinHosts() {
	for _, h := range s.hosts {
		h.await("true")
		h.run(fmt.Sprintf("debvisor join %s --name %s --advertise 10.9.0.%d:7443", s.token(), h.name, h.number))
		h.start("supervisor", "agent")
	}
	for _, h := range s.hosts {
		s.await("node show "+h.name+" -o json", `"healthy": ?true`)
	}
}

func (s *emulatedSite) token() string {
	var answer struct{ Token string }
	if err := json.Unmarshal([]byte(s.await("node token -o json", "token")), &answer); err != nil {
		s.t.Fatal(err)
	}
	return answer.Token + "@" + emulatedWitness
}

// attempt runs a command without the harness's time limit, and logs its output.
func (s *emulatedSite) attempt(words ...string) (text string, status int) {
	s.t.Helper()
	output := filepath.Join(s.t.TempDir(), "output")
	env := append(slices.Clone(s.Env), "DEBVISOR_TIMEOUT=5m", "HOME="+s.Dir)
	status = harness.StartProcess(s.t, output, env, harness.Binary(s.t), words...).Exit(s.t, 2*emulatedTimeout)
	text = readFile(s.t, output)
	s.t.Logf("%s %s\n%s", time.Now().Format(time.TimeOnly), strings.Join(words, " "), text)
	return text, status
}

// do runs a command that must succeed.
func (s *emulatedSite) do(line string) string {
	s.t.Helper()
	text, status := s.attempt(strings.Fields(line)...)
	if status != 0 {
		s.t.Fatalf("exit status %d", status)
	}
	return text
}

func (s *emulatedSite) await(line, pattern string) (out string) {
	s.t.Helper()
	harness.Until(s.t, emulatedTimeout, line+": "+pattern, func() (bool, string) {
		harness.Pause(2 * time.Second)
		result := harness.Run(s.t, s.Env, strings.Fields(line)...)
		out = result.Stdout
		return regexp.MustCompile(pattern).MatchString(out), result.String()
	})
	return out
}

// assembleGuest builds testdata/numbered-blocks.s as the file "numbers". That guest checks each block before it overwrites it.
func (s *emulatedSite) assembleGuest(ring, ticks int) { assembleNumbers(s.t, s.Dir, ring, ticks) }

func assembleNumbers(t *testing.T, dir string, ring, ticks int) {
	source := filepath.Join(harness.Root(t), "e2e/cluster/testdata/numbered-blocks.s")
	shellIn(t, dir, fmt.Sprintf("as --defsym ring=%d --defsym ticks=%d -o numbers.o %s", ring, ticks, source))
	shellIn(t, dir, "ld -Ttext=0x7c00 -e 0x7c00 --oformat=binary -o numbers numbers.o")
}

// numbers returns what the guest has printed on its current host.
func (s *emulatedSite) numbers(vm string) []int64 {
	s.t.Helper()
	return s.numbersIn(s.await("vm log "+vm+" --tail 10000", `[0-9a-f]{8}|!`))
}

func (s *emulatedSite) numbersIn(log string) (all []int64) {
	s.t.Helper()
	if strings.Contains(log, "!") {
		s.t.Fatalf("the guest has lost a block: %s", log[max(0, len(log)-100):])
	}
	for word := range strings.FieldsSeq(log) {
		if n, err := strconv.ParseInt(word, 16, 64); err == nil && len(word) == 8 {
			all = append(all, n)
		}
	}
	return all
}

func (s *emulatedSite) awaitNumber(vm string, n int64) {
	s.t.Helper()
	harness.Until(s.t, emulatedTimeout, fmt.Sprint("block ", n, " of ", vm), func() (bool, string) {
		last := slices.Max(s.numbers(vm))
		return last >= n, fmt.Sprint(last)
	})
}

func (s *emulatedSite) awaitWrites(vm string, blocks int64) {
	s.t.Helper()
	s.awaitNumber(vm, slices.Max(s.numbers(vm))+blocks)
}
