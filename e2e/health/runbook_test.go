package health_test

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func putRunbook(rule string, step api.RunbookStep) func(*world) {
	return func(w *world) {
		book := api.Runbook{Meta: named("fix"), Match: map[string]string{"rule": rule}, Steps: []api.RunbookStep{step}}
		if have := fsm.Runbooks.Get(w.view(), "fix"); have != nil {
			book.Modified = have.Modified
		}
		w.must(fsm.Runbooks.Put(&book))
	}
}

func runbookPromises() []promise {
	start := api.RunbookStep{Name: "start", Verb: api.VerbStart}
	good := putRunbook("vm-down", start)
	return []promise{{kind: api.KindRunbook, name: "fix", code: api.EventRunbookFailing, setUp: good, faults: []fault{
		{"its rule is misspelled", putRunbook("vm_down", start), byHand("Correct the runbook", good)},
		{"its job does not exist", putRunbook("vm-down", api.RunbookStep{Name: "dump", Job: "gone"}), byHand("Correct the runbook", good)},
	}}}
}
