package vspheremove_test

import (
	"testing"

	"github.com/debvisor/debvisor/cmd/debvisor/internal/vspheremove"
)

func TestOnlyAFinalSlashSelectsAWholeFolder(t *testing.T) {
	for pattern, want := range map[string]bool{
		"web [1]": true, "web*": true, "*": true, "Front/*": true, "Shop/": true, "Sh?p/Front/": true, "/DC/": true, "/": true,
		"/DC/vm/Shop/Front/web [1]": true,
		"":                          false, "web": false, "Shop": false, "Shop*": false, "Shop/*": false,
		"/Shop/": false, "hop/": false, "web*/": false, "[": false,
	} {
		if got := vspheremove.Matches(pattern, "/DC/vm/Shop/Front/web [1]"); got != want {
			t.Errorf("%q matches: %t", pattern, got)
		}
	}
}

func TestTheEstimateFollowsTheQueue(t *testing.T) {
	vms := []*vspheremove.VM{{CopySeconds: 10}, {CopySeconds: 3}, {CopySeconds: 4}, {CopySeconds: 20}}
	for parallel, want := range map[int]float64{1: 37, 2: 27, 6: 20} {
		if got := vspheremove.Estimate(vms, parallel); got != want {
			t.Errorf("%d at a time: got %v, want %v", parallel, got, want)
		}
	}
}
