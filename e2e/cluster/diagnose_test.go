//go:build e2e

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/plugins/sim"
)

// diagnosedFault is caused in a cluster that still has the objects and the history of the earlier faults.
type diagnosedFault struct {
	name    string
	symptom string   // KIND/NAME that a user would ask about
	code    string   // of its failing condition
	cause   []string // regular expressions that one fact must all match

	setUp, inject, repair func()
}

func TestTheCauseOfNineInTenFaultsIsAmongTheFirstThreeFacts(t *testing.T) {
	t.Parallel()
	c := &faultCluster{Cluster: harness.Start(t, harness.Options{Args: []string{"--host-commands"}}), t: t, dir: t.TempDir()}
	c.do("vm create bystander --memory 128MiB --node node1")
	found := 0
	for _, f := range slices.Concat(c.jobFaults(), c.storageFaults(), c.placementFaults()) {
		f.setUp()
		c.decoys(f.symptom)
		if failing, conditions := c.fails(f); failing {
			t.Fatalf("%s: the symptom precedes the fault: %s", f.name, conditions)
		}
		f.inject()
		c.decoys(f.symptom)
		harness.Until(t, 90*time.Second, f.name+" causes "+f.code, func() (bool, string) { return c.fails(f) })
		if c.findsCause(f) {
			found++
		}
		if f.repair != nil {
			f.repair()
		}
	}
	t.Logf("%d of 10 causes are among the first three facts", found)
	if found < 9 {
		t.Error("want at least 9")
	}
}

func (c *faultCluster) jobFaults() []diagnosedFault {
	return []diagnosedFault{{
		name: "a wrong password", symptom: "job/export", code: api.EventJobFailed, cause: []string{"ledger-login"},
		setUp: func() {
			c.do("secret put ledger-login --file " + c.write("password", "first-password"))
			script := c.write("export.sh", `test "$LOGIN" = first-password`)
			c.do("job schedule export --secret-env LOGIN=ledger-login -- sh "+script, "job execute export --wait")
		},
		inject: func() {
			c.do("secret put ledger-login --file "+c.write("password", "second-password"), "job execute export")
		},
	}, {
		name: "a lowered quota", symptom: "job/hourly", code: api.EventJobFailed, cause: []string{"quota", "snapshots"},
		setUp: c.commands("vm create wiki --memory 128MiB --disk 8MiB --node node1 -l app=wiki",
			"job schedule hourly --action snapshot --vms app=wiki", "job execute hourly --wait"),
		inject: c.commands("tenant set default --quota-snapshots 1", "job execute hourly"),
		repair: c.commands("tenant set default --quota-snapshots 100"),
	}, {
		name: "a mistyped command", symptom: "job/inventory", code: api.EventJobFailed, cause: []string{`kernal|\bcommand\b.*uname|host.command`},
		setUp:  c.commands("job schedule inventory -- uname --kernel-release", "job execute inventory --wait"),
		inject: c.commands("job set inventory -- uname --kernal-release", "job execute inventory"),
	}}
}

func (c *faultCluster) storageFaults() []diagnosedFault {
	return []diagnosedFault{{
		name: "a changed label", symptom: "backup_policy/nightly", code: api.EventBackupPolicyIdle, cause: []string{`\bcrm\b`, "tier|label"},
		setUp: c.commands("backup-store create vault --node node1 --url DIR/vault --recovery-key-out DIR/vault.key",
			"vm create crm --memory 128MiB --disk 8MiB --node node1 -l tier=gold",
			"backup-policy create nightly --store vault --vms tier=gold --every 24h"),
		inject: c.commands("vm label crm tier=golden"),
	}, {
		name: "an unmounted backup store", symptom: "vm/mail", code: api.EventBackupFailed,
		cause: []string{`\bnas\b`, "mount|missing|exist|no such|unavailable|unreachable"},
		setUp: c.commands("backup-store create nas --node node1 --url DIR/nas --recovery-key-out DIR/nas.key",
			"vm create mail --memory 128MiB --disk 8MiB --node node1 -l app=mail", "backup create mail --store nas",
			"backup-policy create daily --store nas --vms app=mail --every 24h"),
		inject: func() {
			if err := os.Rename(filepath.Join(c.dir, "nas"), filepath.Join(c.dir, "unmounted")); err != nil {
				c.t.Fatal(err)
			}
			c.do("backup create mail --store nas --no-wait")
		},
	}, {
		name: "a full pool", symptom: "vm/archive", code: api.EventVMDown, cause: []string{`\bbulk\b`, "full|100 ?%|space|free"},
		setUp: c.commands("pool create bulk --path DIR/bulk --node node2", "vm create media --memory 128MiB --disk 8MiB --pool bulk",
			"vm create archive --memory 128MiB --disk 1GiB --pool bulk --off"),
		inject: func() {
			c.write("bulk/"+sim.SpaceFile, fmt.Sprintf(`{"size_bytes": %d, "used_bytes": %[1]d}`, 100*api.GiB))
			full := diagnosedFault{symptom: "pool/bulk", code: api.EventPoolFull}
			harness.Until(c.t, 90*time.Second, "the pool is full", func() (bool, string) { return c.fails(full) })
			c.do("vm start archive --no-wait")
		},
	}}
}

func (c *faultCluster) placementFaults() []diagnosedFault {
	return []diagnosedFault{{
		name: "a bad edit", symptom: "vm/shop", code: api.EventVMDown, cause: []string{`\b6 ?GiB`, "60 ?GiB"},
		setUp:  c.commands("vm create cache --memory 8GiB --node node1", "vm create shop --memory 6GiB --node node1 --off"),
		inject: c.commands("vm set shop --memory 60GiB", "vm start shop --no-wait"),
	}, {
		name: "a forgotten cordon", symptom: "vm/build", code: api.EventVMDown, cause: []string{"node2", "cordon|unschedulable"},
		setUp:  c.commands("vm create build --memory 128MiB --node node2 --off"),
		inject: c.commands("node cordon node2", "vm start build --no-wait"),
		repair: c.commands("node uncordon node2"),
	}, {
		name: "a neighbor that took the memory", symptom: "vm/reports", code: api.EventVMDown, cause: []string{"analytics"},
		setUp:  c.commands("vm create reports --memory 40GiB --node node2 --off"),
		inject: c.commands("vm create analytics --memory 40GiB --node node2", "vm start reports --no-wait"),
	}, {
		name: "a lost node", symptom: "vm/chat", code: api.EventVMDown, cause: []string{"node3", "unreachable|down|lost"},
		setUp: c.commands("vm create chat --memory 128MiB --disk 8MiB --node node3"),
		inject: func() {
			c.Node("node3").Kill()
			c.Leader(c.Others(c.Node("node3"))...)
		},
	}}
}

type faultCluster struct {
	*harness.Cluster
	t     *testing.T
	dir   string // replaces DIR in commands
	edits int
}

func (c *faultCluster) do(commands ...string) {
	c.t.Helper()
	for _, command := range commands {
		c.Must(strings.Fields(strings.ReplaceAll(command, "DIR/", c.dir+"/"))...)
	}
}

func (c *faultCluster) commands(commands ...string) func() {
	return func() { c.do(commands...) }
}

func (c *faultCluster) write(name, content string) string {
	path := filepath.Join(c.dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return path
}

// decoys makes harmless changes to the object, another VM, a node, a pool and the tenant.
func (c *faultCluster) decoys(symptom string) {
	kind, name, _ := strings.Cut(strings.ReplaceAll(symptom, "_", "-"), "/")
	if kind == api.KindVM {
		name += " --no-wait" // its node may be down
	}
	c.edits++
	for _, command := range []string{kind + " set " + name + " --description ticket-", "vm set bystander --no-wait --priority ",
		"node label node2 audit=", "pool set local -l audit=", "tenant set default --description ticket-"} {
		c.do(fmt.Sprint(command, c.edits))
	}
}

func (c *faultCluster) fails(f diagnosedFault) (bool, string) {
	var conditions []api.Condition
	result := c.Run("health", f.symptom, "-o", "json")
	decode(c.t, result, &conditions)
	return slices.ContainsFunc(conditions, func(found api.Condition) bool {
		return found.Code == f.code && found.State == api.ConditionFailing
	}), result.Stdout
}

func (c *faultCluster) findsCause(f diagnosedFault) bool {
	var d api.Diagnosis
	decode(c.t, c.Must("diagnose", f.symptom, "-o", "json"), &d)
	rank := 1 + slices.IndexFunc(d.Facts, func(fact api.DiagnosisFact) bool {
		return !slices.ContainsFunc(f.cause, func(pattern string) bool { return !regexp.MustCompile("(?i)" + pattern).MatchString(fact.Text) })
	})
	c.t.Logf("%s: the cause has rank %d of %d (0: absent)", f.name, rank, len(d.Facts))
	for _, fact := range d.Facts[:min(len(d.Facts), max(rank, 4))] {
		c.t.Logf("  %d. %s", fact.Number, fact.Text)
	}
	return rank >= 1 && rank <= 3
}
