//go:build e2e

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// undeleted renames the running VM copy and a disk of it, and restores it from the trash after the image of that disk is gone.
func (g *guests) undeleted(t *testing.T) {
	t.Helper()
	g.asksVM("copy", fmt.Sprintf(keepWord, "own", "vda")+"; cat /sys/block/vda/diskseq >/tmp/plugged", "records out")
	g.Must("vm", "disk", "rename", "copy", "more", "extra")
	g.Must("vm", "rename", "copy", "renamed")
	g.Must("vm", "clone", "player", "copy", "--linked", "--start") // on the same node, under the name of the running domain
	g.Must("vm", "delete", "copy", "--yes", "--purge")
	// The kernel gives a disk a new sequence number each time it is plugged in.
	g.asksVM("renamed", "grep -qxf /tmp/plugged /sys/block/vda/diskseq && echo same-$((40+2))", "same-42")
	g.Must("vm", "delete", "renamed", "--yes")
	g.Must("image", "delete", "golden", "--yes")
	g.Must("trash", "restore", "vm/renamed")
	g.asksVM("renamed", fmt.Sprintf(readWord, "vda"), "own-42")
	g.Must("vm", "delete", "renamed", "--yes", "--purge")
}

// keepsVariables deletes the VM odd, whose UEFI variables stay for a restore and go with the purge.
func (g *guests) keepsVariables(t *testing.T) {
	t.Helper()
	var vm api.VM
	decode(t, g.Must("vm", "show", "odd", "-o", "json"), &vm)
	variables := func() (files []os.FileInfo) {
		for _, n := range g.Nodes {
			if info, err := os.Stat(filepath.Join(n.DataDir(), "domains", vm.ID, "nvram.fd")); err == nil {
				files = append(files, info)
			}
		}
		return files
	}
	before := variables()
	g.Must("vm", "delete", "odd", "--yes")
	harness.Until(t, time.Minute, "the guest is gone", func() (bool, string) {
		r := g.Run("why", "instance/"+vm.ID)
		return strings.Contains(r.Stdout, "does not exist"), r.String()
	})
	g.Must("trash", "restore", "vm/odd")
	if after := variables(); len(before) != 1 || len(after) != 1 || !os.SameFile(before[0], after[0]) {
		t.Errorf("the UEFI variables were %v and are %v", before, after)
	}
	g.Must("vm", "delete", "odd", "--yes")
	g.Must("trash", "purge", "vm/odd", "--yes")
	harness.Until(t, time.Minute, "the variables are removed", func() (bool, string) { return len(variables()) == 0, "" })
}
