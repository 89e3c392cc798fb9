package place_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/place"
)

// licensed has two VMs on n2 that need a license for each host.
func licensed(l api.SoftwareLicense, held ...string) (*place.Cluster, *api.VM) {
	l.Name, l.VMs, l.Metric = "windows", map[string]string{"os": "windows"}, api.PerHost
	in, first := input(), vm("a", labelled("os", "windows"))
	in.VMs = []place.Placed{{VM: first, Node: "n2"}, {VM: vm("b", labelled("os", "windows")), Node: "n2"}}
	in.Licenses = []place.License{{SoftwareLicense: &l, Held: held}}
	return place.New(in), first
}

func TestPlacementPrefersLicensedHosts(t *testing.T) {
	t.Parallel()
	c, _ := licensed(api.SoftwareLicense{Owned: 3})
	if d := c.Decide(vm("c", labelled("os", "windows")), time.Time{}); d.Node != "n2" || !strings.Contains(d.Summary, "already licensed") {
		t.Errorf("got %+v", d)
	}
	if d := c.Decide(vm("linux"), time.Time{}); d.Node == "n2" {
		t.Errorf("got %+v", d)
	}
	c, _ = licensed(api.SoftwareLicense{Owned: 1, VMsPerUnit: 2})
	if d := c.Decide(vm("c", labelled("os", "windows")), time.Time{}); d.Node != "" || !strings.Contains(d.Summary, "software license") {
		t.Errorf("got %+v", d)
	}
}

func TestDrainAndBalanceStayWithinALicense(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		license api.SoftwareLicense
		held    []string
		to      string
	}{
		{api.SoftwareLicense{Owned: 1}, nil, ""},
		{api.SoftwareLicense{Owned: 2}, nil, "n1"},
		{api.SoftwareLicense{Owned: 2, ReassignAfter: time.Hour}, []string{"n3"}, "n3"},
		{api.SoftwareLicense{Owned: 2, Nodes: map[string]string{"windows": "yes"}}, nil, ""},
		{api.SoftwareLicense{Owned: 1, Enforce: api.EnforceReport}, nil, "n1"},
	} {
		c, first := licensed(tc.license, tc.held...)
		if d := c.DecideMove(first, place.Move{From: "n2"}, time.Time{}); d.Node != tc.to {
			t.Errorf("%+v: drain goes to %q", tc, d.Node)
		}
		if moves := append(c.Balance(time.Time{}, 1).Moves, api.Move{}); moves[0].To != tc.to {
			t.Errorf("%+v: balance goes to %q", tc, moves[0].To)
		}
	}
}

func TestOnlyAStrictLicenseKeepsVMsDownAfterAFailure(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		license api.SoftwareLicense
		to      string
	}{
		{api.SoftwareLicense{}, "n1"},
		{api.SoftwareLicense{Enforce: api.EnforceStrict}, ""},
		{api.SoftwareLicense{Enforce: api.EnforceStrict, Owned: 1}, "n1"},
	} {
		c, _ := licensed(tc.license)
		if fates := c.Fates([]string{"n2"}, true, place.Pace{}); len(fates) != 2 || fates[0].To != tc.to || fates[1].To != tc.to {
			t.Errorf("%+v: got %+v", tc, fates)
		}
	}
}
