//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

func TestErrorsSpeakInFlagsOrInHCL(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("vm create web --memory 64MiB --off")
	file := writeIn(t, t.TempDir(), "vm.hcl", "vm \"x\" {\n cpus = 1\n memory = \"2GiB\"\n memory_max = \"1GiB\"\n}\n")
	huge := writeIn(t, t.TempDir(), "volume.hcl", "volume \"x\" {\n pool = \"local\"\n image = \"tiny\"\n size = \"512KiB\"\n}\n")
	u.refuses(map[string]string{
		"forward create x --vm web":                  "--port: is required without --address",
		"forward create x --vm web --port tcp/0":     "--port: ",
		"network create x --driver nat --subnet bad": "--subnet: ",
		"network create x --driver bad":              "--driver: ",
		"cluster set --pool-full-percent 50":         "--pool-warn-percent: is 80, and --pool-full-percent is 50",
		"cluster set --mfa-roles cpu_baseline":       `--mfa-roles: invalid entry "cpu_baseline"`,
		"backup-policy create x":                     "either --vms or --all-vms (allowed: --vms tier=gold, or --all-vms)",
		"role create x --rule verbs=start":           "--rule: kinds: ",
		"firewall create x --egress bad":             "--egress: protocol: ",
		"pool create x --dataset tank":               "--dataset: ",
		"vm create x --disk 1KiB":                    "--disk: invalid value 1 KiB",
		"vm set web --memory-max 32MiB":              "--memory 64 MiB",
		"vm set web --snapshot-every 1s":             "--snapshot-every: ",
		"plan -f " + file:                            "memory 2 GiB",
		"plan -f " + huge:                            " size: ",
	})
}

func TestNoErrorNamesAFieldAsJSONDoes(t *testing.T) {
	t.Parallel()
	root := newRoot()
	for kind, noun := range nounsByKind(root) {
		for _, a := range spec.Attributes(kind) {
			err := api.Invalid(a.Field, "is wrong").On(kind, "x")
			if got := inUserTerms(err.Error(), err, subcommand(root, "apply")); got != kind+"/x: "+a.Path+": is wrong" {
				t.Errorf("apply prints %s", got)
			}
			set := subcommand(noun, "set")
			got := inUserTerms(err.Error(), err, set)
			if flag := hyphenated(a.Path); set.LocalFlags().Lookup(flag) != nil && !strings.Contains(got, "--"+flag+": ") {
				t.Errorf("%s prints %s", set.CommandPath(), got)
			}
		}
	}
}
