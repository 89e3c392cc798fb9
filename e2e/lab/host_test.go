//go:build lab

package lab_test

import (
	"bytes"
	"context"
	"os/exec"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/lab"
)

// TestHostsHaveWhatTheyAreGiven: modules that this machine's kernel may lack,
// programs with their libraries, files and disks, and an exit status.
func TestHostsHaveWhatTheyAreGiven(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	shell, err := exec.LookPath("sh")
	if err != nil {
		t.Fatal(err)
	}
	h := lab.Host{
		Modules:   []string{"bonding", "8021q", "bridge", "dummy", "dm-thin-pool"},
		Programs:  []string{"ip", "qemu-img"},
		Files:     map[string][]byte{"/srv/word": []byte("it's here\n")},
		DiskBytes: []int64{8 << 20, 16 << 20},
	}
	var progress bytes.Buffer
	result, err := h.Run(t.Context(), &progress, shell, "-ec", `
		cat /srv/word
		ip link add d0 type dummy
		ip link add b0 type bond mode active-backup
		ip link add br0 type bridge vlan_filtering 1
		ip link add link d0 name d0.10 type vlan id 10
		ip -o link show d0.10
		cat /sys/class/block/vda/size /sys/class/block/vdb/size
		qemu-img create -q -f qcow2 /tmp/a.qcow2 1G
		qemu-img info /tmp/a.qcow2
		ls /sys/module/dm_thin_pool
		echo "$1" >&2
		exit 7`, "name", "two words")
	if err != nil {
		t.Fatal(err)
	}
	if result.Status != 7 {
		t.Errorf("the status is %d, want 7", result.Status)
	}
	for _, want := range []string{"it's here", "d0.10@d0", "16384\n32768", "format: qcow2", "\ntwo words\n"} {
		if !strings.Contains(result.Printed, want) {
			t.Errorf("%q was not printed", want)
		}
	}
	if progress.String() != result.Printed {
		t.Errorf("progress was %q", progress.String())
	}
	if t.Failed() {
		t.Logf("%s\non the console:\n%s", result.Printed, result.Console)
	}
}

// TestHostsThatDoNotEndAreEnded: a machine has its time, and how far it got is
// told.
func TestHostsThatDoNotEndAreEnded(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result, err := lab.Host{}.Run(ctx, endOfPatience{cancel}, "/bin/sh", "-c", "echo begun; sleep 10000")
	if err == nil || !strings.Contains(err.Error(), "did not end within") || !strings.Contains(err.Error(), "had started its program") {
		t.Errorf("got %v", err)
	}
	if !strings.Contains(result.Printed, "begun") {
		t.Errorf("what it had printed was %q", result.Printed)
	}
}

// endOfPatience comes when something is printed.
type endOfPatience struct{ come func() }

func (e endOfPatience) Write(p []byte) (int, error) {
	if len(p) > 0 {
		e.come()
	}
	return len(p), nil
}

func TestHostsWithoutTheirPartsAreNotStarted(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	for want, h := range map[string]lab.Host{
		"no module warp_drive": {Modules: []string{"warp-drive"}},
		"no-such-program":      {Programs: []string{"no-such-program"}},
		"at most":              {DiskBytes: make([]int64, 99)},
	} {
		if _, err := h.Run(t.Context(), nil, "/bin/sh"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q in it", err, want)
		}
	}
}
