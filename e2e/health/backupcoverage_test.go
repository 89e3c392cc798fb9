package health_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
)

func editing(edit string) func(*world) { return func(w *world) { w.applyEdit(edit) } }

func coveragePromises() []promise {
	return []promise{{kind: api.KindVM, name: "db", code: api.EventBackupsEnded, setUp: withBackups, lossOnly: true, faults: []fault{
		{"a typo in its label", editing(`PATCH vms/db {"labels":{"tier":"Gold"}}`), run("vm label db tier=gold")},
		{"a typo in its policy", editing(`PATCH backup_policies/gold {"vms":{"tier":"Gold"}}`),
			byHand("Correct the labels", editing(`PATCH backup_policies/gold {"vms":{"tier":"gold"}}`))},
		{"its policy is deleted", editing("DELETE backup_policies/gold"), run("backup-policy create daily --store * --all-vms --every 24h")},
	}}}
}

func TestAnExclusionAcceptsTheEndOfBackups(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withBackups(w)
	w.settle()
	w.applyEdit(`PATCH vms/db {"labels":null,"exclude_from_backup":["` + api.AllPolicies + `"]}`)
	if c := coveragePromises()[0].worstOf(get[[]api.Condition](w, "/v1/conditions")); c.State != "" {
		t.Errorf("got %+v", c)
	}
}
