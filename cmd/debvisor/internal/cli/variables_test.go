//go:build linux

package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

const fileWithVariables = `
set = "shop"
variable "disks" {}
variable "note" {}
vm "db" {
  cpus   = 1
  memory = "128MiB"
  power  = "off"
  disk "d" {
    for_each = var.disks
    size     = "8MiB"
  }
}
output "note" { value = var.note }
`

func TestFilesTakeVariablesAndObjectsReturnAsHCL(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	dir := t.TempDir()
	writeIn(t, dir, "main.hcl", fileWithVariables)
	files := " -f " + dir + " --var-file " + writeIn(t, dir, "prod.hcl", "disks = [\"a\", \"b\"]\nnote = \"prod\"")
	u.says("plan"+files, "note = prod")
	u.says("apply"+files, "note = prod")
	for given, want := range map[string]string{
		"@" + writeIn(t, dir, "note.txt", "\ufeffa\r\nb\r\n"): "a\nb\n", "@@a": "@@a", "@a.com/b": "@a.com/b", "@": "@",
		"@corp.sh": "@corp.sh",
	} {
		var got struct{ Outputs map[string]string }
		err := json.Unmarshal([]byte(u.must("apply -o json --var note="+given+files).out), &got)
		if err != nil || got.Outputs["note"] != want {
			t.Errorf("%s: got %q and %v, want %q", given, got.Outputs, err, want)
		}
	}
	u.exits(statusUsage, "plan --var note=@./missing.txt"+files, "missing.txt")
	u.says("plan --var-text note=@main.go"+files, "note = @main.go")
	u.exits(statusUsage, "plan --var note=a --var-text note=b"+files, "note")
	for given, announced := range map[string]bool{"@main.go": true, "@corp.sh": true, "@daily": false} {
		if got := u.must("plan --var note=" + given + files); strings.Contains(got.err, "--var note") != announced {
			t.Errorf("%s: standard error is %q", given, got.err)
		}
	}
	u.exits(statusUsage, "plan -f - --var note=@-", "standard input")
	u.exits(statusUsage, "vm list --watch -o hcl", "--watch")

	exported := u.must("vm show db -o hcl").out + u.must("volume list -o hcl").out
	u.says("vm list -o hcl -l "+api.ManagedLabel+"=shop", exported, `disk "d-b"`)
	u.says("apply --prune --set shop -f "+writeIn(t, t.TempDir(), "shop.hcl", exported), "nothing to do")
	u.must("destroy" + files)
	u.says("apply -f "+writeIn(t, t.TempDir(), "shop.hcl", exported), "1 changed")
}
