//go:build linux

package cli

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// diagnose runs doctor without a cluster in the environment, and returns its
// checks by name.
func diagnose(t *testing.T, want int, args ...string) map[string]check {
	t.Helper()
	got := runIn(t, nil, append([]string{"doctor", "-o", "json"}, args...)...)
	var list []check
	if err := json.Unmarshal([]byte(got.out), &list); err != nil {
		t.Fatalf("doctor %v: %v\n%s%s", args, err, got.out, got.err)
	}
	checks := map[string]check{}
	for _, c := range list {
		checks[c.Name] = c
		if c.State == checkFailed && c.Next == "" {
			t.Errorf("%+v names no next step", c)
		}
	}
	if got.status != want {
		t.Errorf("doctor %v: status %d, want %d:\n%s%s", args, got.status, want, got.out, got.err)
	}
	return checks
}

func TestDoctorLooksAtAHostBeforeItIsANode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	absent := filepath.Join(dir, "no-libvirt-sock")
	got := diagnose(t, statusError, "--data-dir", filepath.Join(dir, "data"), "--listen", "127.0.0.1:0", "--libvirt-socket", absent)
	if c := got["libvirtd"]; c.State != checkFailed || !strings.Contains(c.Detail, absent) || !strings.Contains(c.Next, "apt install") {
		t.Errorf("libvirtd is %+v, want it failed, with the way to install it", c)
	}
	if c := got["node"]; c.State != checkSkipped || !strings.Contains(c.Next, "debvisor init") || !strings.Contains(c.Next, "debvisor join TOKEN@HOST") {
		t.Errorf("node is %+v, want it absent, with the two ways to make it one", c)
	}
	for _, name := range []string{"qemu-system-x86_64", "qemu-img", "kvm", "bridge", "vlan", "tun", "memory", "disk", "fsync", "clock", "port", "cluster"} {
		if got[name].State == "" {
			t.Errorf("%s was not checked", name)
		}
	}
	table := runIn(t, nil, "doctor", "--data-dir", "/none", "--listen", "127.0.0.1:0", "--libvirt-socket", "/none")
	if table.status != statusError || !strings.HasPrefix(table.out, "CHECK ") || !strings.Contains(table.out, "\nlibvirtd: apt install") || !strings.Contains(table.err, "checks failed") {
		t.Errorf("the table: status %d\n%s%s", table.status, table.out, table.err)
	}
	fits(t, table.out)
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 0 {
		t.Errorf("it left %v behind (%v)", entries, err)
	}

	l, err := net.Listen("unix", filepath.Join(dir, "libvirt-sock"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	got = diagnose(t, statusError, "--data-dir", dir, "--listen", port.Addr().String(), "--libvirt-socket", l.Addr().String())
	if got["libvirtd"].State != checkOK || got["port"].State != checkFailed || !strings.Contains(got["port"].Detail, "in use") {
		t.Errorf("libvirtd is %+v, the port %+v; want one that answers, and one that is taken", got["libvirtd"], got["port"])
	}
}

func TestDoctorAsksLittleOfAWitness(t *testing.T) {
	t.Parallel()
	got := diagnose(t, statusDone, "--witness", "--data-dir", t.TempDir(), "--listen", "127.0.0.1:0", "--libvirt-socket", "/nonexistent")
	if got["guests"].State != checkSkipped || got["libvirtd"].Name != "" || got["disk"].State == "" {
		t.Errorf("checks of a witness: %+v", got)
	}
}

func TestDoctorReadsTheConfiguration(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "agent.hcl")
	if err := os.WriteFile(file, []byte("lisen = \"127.0.0.1:0\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	got := diagnose(t, statusError, "--config", file, "--data-dir", t.TempDir(), "--listen", "127.0.0.1:0")
	if c := got["configuration"]; c.State != checkFailed || !strings.Contains(c.Detail, "agent.hcl:1:1") || !strings.Contains(c.Detail, `"listen"`) {
		t.Errorf("configuration is %+v, want the line and the nearest word", c)
	}
}

func TestDoctorLooksAtANode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, stop := startDev(t, dir, 1)
	file := filepath.Join(dir, "node1", "agent.hcl")
	got := diagnose(t, statusDone, "--config", file)
	if got["agent"].State != checkOK || got["node"].State != checkOK || !strings.HasPrefix(got["node"].Detail, "node1 of cluster ") || got["service"].State == "" {
		t.Errorf("a node that runs: %+v", got)
	}
	if c := got["guests"]; c.State != checkWarning || !strings.Contains(c.Detail, "simulated") {
		t.Errorf("guests of the simulator: %+v", c)
	}
	stop()
	got = diagnose(t, statusError, "--config", file)
	if c := got["agent"]; c.State != checkFailed || !strings.Contains(c.Next, "debvisor agent") || got["port"].State != checkOK {
		t.Errorf("a node that does not run: agent %+v, port %+v", c, got["port"])
	}
}

// Nodes renew the certificate of the cluster's CA; clients have a copy of it.
func TestDoctorTellsWhenTheCopyOfTheCAEnds(t *testing.T) {
	t.Parallel()
	f := cannedCluster(t)
	ends := f.Certificate().NotAfter
	for left, want := range map[time.Duration]string{30 * 24 * time.Hour: checkWarning, 2 * authorityLeft: checkOK} {
		var out bytes.Buffer
		a := newApp(strings.NewReader(""), &out, io.Discard, func(name string) string {
			return map[string]string{"DEBVISOR_ADDR": strings.TrimPrefix(f.URL, "https://"), "DEBVISOR_CACERT": f.caFile, "DEBVISOR_KEY": "dvk_test_secret"}[name]
		})
		a.now = func() time.Time { return ends.Add(-left) }
		run(t.Context(), a, []string{"doctor", "--client", "-o", "json"})
		var list []check
		if err := json.Unmarshal(out.Bytes(), &list); err != nil || len(list) == 0 || list[0].State != want || strings.Contains(list[0].Next, "copy ca.pem") != (want == checkWarning) {
			t.Errorf("%v before it ends: %v %+v, want %s", left, err, list, want)
		}
	}
}
