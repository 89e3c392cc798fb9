//go:build linux

package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestAWeakerProtectionIsARisk(t *testing.T) {
	u := withTwoDisks(t)
	u.must("vm create win --memory 64MiB --firmware uefi --tpm --disk 12GiB --label env=prod")
	u.must("vm protect win")
	u.must("backup keep monday")
	u.must("backup-store set far --lock 2d")
	policy := " --store far --copy-to near --vms env=prod --cron @daily --keep-daily 15 --test-every 7d --anomaly-hold 9d"
	u.must("backup-policy create nightly" + policy)
	silence := "alert silence create quiet --match vm=db --end " + time.Now().AddDate(0, 3, 0).Format(time.RFC3339)
	for command, want := range map[string]string{
		"backup-policy set nightly --cron @yearly":          "from 1d to 366d",
		"backup-policy set nightly --keep-daily 4":          "from 14d to 3d",
		"backup-policy set nightly --copy-to=":              "from 2 to 1",
		"backup-policy set nightly --store near --copy-to=": "from 2d to none",
		"backup-policy set nightly --test-every 30d":        "from 7d to 30d",
		"backup-policy set nightly --anomaly-hold 0s":       "from 9d to none",
		"backup-store set far --lock 1h":                    "from 2d to 1h",
		"cluster set --trash-retention 0s":                  "from 1d to none",
		"backup-policy set nightly --rpo 90d":               "from 2d to 90d",
		"backup-policy set nightly --bandwidth 64KiB":       "longer than its RPO",
		"backup-store set far --url /srv/typo":              "location changes",
		"backup release monday":                             "no longer kept",
		"vm set db --freeze off":                            "crash-consistent",
		silence:                                             "nobody is notified",
		"vm unprotect win":                                  "no longer protected",
		"vm set win --tpm=false":                            "TPM",
	} {
		u.user.exits(statusConflict, command+" --fail-on-risk", want)
	}
	u.must("backup-policy set nightly --store near --copy-to far --keep-weekly 2 --plan --fail-on-risk")
	u.must("backup-policy create twin" + policy)
	u.must("backup-policy delete nightly --plan --fail-on-risk")
	u.exits(statusConflict, "backup-policy delete nightly twin --fail-on-risk")
	u.must("backup-policy show nightly")
}

func TestAPlanNamesAWeakerStandbyAndSnapshotSchedule(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("vm create db --memory 64MiB --disk 4MiB --no-wait --standby-rpo 1m")
	u.exits(statusConflict, "vm set db --standby-max-loss 5h --fail-on-risk", "from 5m to 5h")
	u.must("vm set db --standby-max-loss 2m --plan --fail-on-risk")
	u.must("vm create web --memory 64MiB --disk 4MiB")
	u.must("vm set web --snapshot-every 1h --snapshot-keep-last 3 --snapshot-quiesce")
	u.exits(statusConflict, "vm set web --snapshot-quiesce=false --fail-on-risk", "crash-consistent")
}

func TestOneCommandHasOnePlan(t *testing.T) {
	u := withTwoDisks(t)
	u.must("backup delete monday --plan --fail-on-risk")
	for _, more := range []string{"", " --plan", " --plan -o json", " typo monday"} {
		u.user.exits(statusConflict, "backup delete monday tuesday --fail-on-risk"+more, "last backup")
	}
	u.user.exits(statusConflict, "backup-store delete near far --fail-on-risk --yes", "no backup left")
	var plans []api.Plan
	decodeJSON(t, u.must("backup delete monday tuesday --plan -o json"), &plans)
	if all := u.backups(); len(plans) != 2 || len(all) != 2 || !all[0].Good() || !all[1].Good() {
		t.Fatalf("%d plans have left %+v", len(plans), all)
	}

	u.must("vm create app --memory 64MiB --label env=prod")
	u.must("vm create zoo --memory 64MiB --disk 4MiB --label env=prod,tier=gold")
	u.must("backup-policy create gold --store far --vms tier=gold --cron @daily")
	u.exits(statusConflict, "vm label -l env=prod tier=tin --fail-on-risk")
	if strings.Contains(u.must("vm list -o json").out, `"tin"`) {
		t.Error("the VMs before the one with the risk were changed")
	}

	c, err := u.app().client()
	if err != nil {
		t.Fatal(err)
	}
	var app api.VM
	decodeJSON(t, u.must("vm show app -o json"), &app)
	revision := fmt.Sprintf(`"%d"`, app.Modified)
	_, err = c.PlanTogether(t.Context(), []api.PlanRequest{{Method: "DELETE", Path: "/v1/vms/app?plan=false", IfMatch: revision}})
	if err != nil {
		t.Error(err)
	}
	u.must("vm show app")
	for _, path := range []string{"/v1/plan", "/v1/session", "//elsewhere/v1/vms", "vms"} {
		if _, err := c.PlanTogether(t.Context(), []api.PlanRequest{{Method: "POST", Path: path, Body: json.RawMessage("{}")}}); err == nil {
			t.Errorf("%s was planned", path)
		}
	}
}

func TestADiagnosisSaysWhoDeletedBackups(t *testing.T) {
	u := withTwoDisks(t)
	u.must("backup delete monday tuesday --yes")
	u.says("diagnose vm/db", "tuesday was deleted by", "recently")
}
