//go:build linux

package cli

import (
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestTheRunbookLeadsFromAnEncryptedGuestToACleanOne(t *testing.T) {
	u := withTwoDisks(t)
	u.must("backup keep monday --note audit")
	u.must("vm snapshot create db clean")
	u.write("encrypted")
	u.must("backup create db --store near --name ruined")
	runbook, err := os.ReadFile("../../../../docs/runbooks/guest-encrypted.md")
	if err != nil {
		t.Fatal(err)
	}
	values := strings.NewReplacer("VM", "db", "BACKUP", "tuesday", "STORE", "near")
	for _, line := range regexp.MustCompile(`(?m)^ +debvisor (.+)`).FindAllStringSubmatch(string(runbook), -1) {
		if strings.HasSuffix(line[1], "--plan") { // just before the release
			u.must("backup prune db --keep-last 1 --yes")
			u.must("vm snapshot prune db --older-than 1s --yes")
			for _, command := range []string{"backup delete tuesday --yes", "backup delete ruined --yes",
				"vm snapshot delete db clean --yes",
				"vm delete db", "volume delete db-root-before-restore", "backup-store delete near"} {
				u.exits(statusConflict, command+" --yes")
			}
			u.must("vm rename db other")
			u.must("vm rename other db")
			if c := u.failing(api.EventCopiesHeld); c.Name != "db" {
				t.Errorf("health shows %+v", c)
			}
		}
		u.must(values.Replace(line[1]))
	}
	u.hold("tuesday", "tuesday")
	u.must("backup delete ruined --yes")
	u.must("vm snapshot delete db clean --yes")
	u.exits(statusConflict, "backup delete monday --yes")
	if c := u.failing(api.EventCopiesHeld); c.Name != "" {
		t.Errorf("health still shows %+v", c)
	}
}

func TestAHoldOutlastsItsCluster(t *testing.T) {
	u := withTwoDisks(t)
	u.must("backup hold db --fail-on-risk")
	u.must("backup create db --store near --name later")
	u.must("backup-store gc near")
	next := backupUser{user: userOfDev(t, t.TempDir())}
	next.must("backup-store attach near --take-over --url " + u.dir + "/near --recovery-key " + u.dir + "/near.key")
	next.must("backup-store assign near --all --yes")
	next.must("backup delete later --yes")
	next.exits(statusConflict, "backup delete tuesday --yes")
	next.must(strings.TrimSuffix(next.adviceFor(api.EventCopiesHeld), " --plan"))
	next.must("backup delete tuesday --yes")
	next.exits(statusNotFound, "backup hold typo")
}

func TestAPolicyKeepsTheBackupBeforeAnUnusualOne(t *testing.T) {
	u := withTwoDisks(t)
	u.must("backup-policy create watched --store near --all-vms --cron @yearly --anomaly-hold 7d")
	u.eventually("the policy has a backup", func() bool { return backedUp(u.backupStatus().VMs[0]) })
	u.write("wednesday")
	u.must("backup create db --store near")
	u.write(strings.Repeat("much more text ", 100_000))
	u.must("backup create db --store near --name clean")
	if c := u.failing(api.EventBackupAnomaly); c.Name != "" {
		t.Fatalf("text has raised %+v", c)
	}
	noise := make([]byte, 3*api.MiB)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for i := range noise {
		noise[i] &= 0x7f // the simulator stores text
	}
	u.write(string(noise))
	u.must("backup create db --store near --name ruined")
	u.must("backup prune db --keep-last 1 --yes")
	u.exits(statusConflict, "backup delete clean --yes")
	u.must(u.adviceFor(api.EventBackupAnomaly))
	u.must("backup release --vm db")
	u.must("backup delete clean --yes")
}

func TestAHoldFindsADeletedVMBehindANewOne(t *testing.T) {
	u := withTwoDisks(t)
	u.must("vm delete db --yes")
	u.must("vm create db --memory 64MiB")
	if got := u.must("backup hold db"); !strings.Contains(got.err, "trash restore vm/db") {
		t.Errorf("no warning in %+v", got)
	}
	u.user.exits(statusConflict, "backup delete tuesday --yes", "held for an incident")
	u.must("backup release --vm db")
	u.must("backup delete tuesday --yes")
}

func TestAHoldIsIndependentOfTheMarkToKeepABackup(t *testing.T) {
	u := withTwoDisks(t)
	u.must("backup keep monday --note upgrade")
	u.must("backup create db --store near --name later")
	u.must("backup hold db --note ticket")
	u.must("backup keep tuesday --note audit")
	for _, name := range []string{"monday", "later"} {
		u.says("backup release "+name, "stays held")
		u.exits(statusConflict, "backup delete "+name+" --yes")
	}

	u.must("backup-store gc near")
	next := backupUser{user: userOfDev(t, t.TempDir())}
	next.must("backup-store attach near --take-over --url " + u.dir + "/near --recovery-key " + u.dir + "/near.key")
	next.must("backup-store assign near --all --yes")
	next.must("backup release --vm db")
	next.exits(statusConflict, "backup delete tuesday --yes")
	next.must("backup delete later --yes")

	u.must("backup release --vm db")
	u.must("backup delete monday --yes")
	u.says("backup show tuesday", "audit")
}
