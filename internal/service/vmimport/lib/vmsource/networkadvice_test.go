package vmsource_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

func TestTheAdvisedNetworkFlagIsQuotedForAShell(t *testing.T) {
	t.Parallel()
	s := vmsource.Source{VM: api.VM{NICs: make([]api.NIC, 1)}, Networks: []vmsource.Network{{Name: "Pay $roll `echo old`"}}}
	refusal := api.AsError(s.Connect(nil, nil))
	if refusal == nil || refusal.Override == nil || !strings.Contains(refusal.Next, "--network 'Pay $roll `echo old`=NAME'") {
		t.Errorf("got %v", refusal)
	}
}
