package health_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestAZoneOnlyForGuestsNeedsNoListener(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(fsm.Networks.Put(&api.Network{Meta: owned("inside"), Driver: api.NetworkNAT, Subnets: []string{"10.80.0.0/24"}}))
	w.must(fsm.DNSZones.Put(&api.DNSZone{Meta: owned("guests"), Domain: "guests.internal"}))
	w.must(fsm.DNSZones.Put(&api.DNSZone{Meta: owned("public"), Domain: "public.test", Nameservers: []string{"ns.example.net"}}))
	w.must(fsm.DNSZones.Put(&api.DNSZone{Meta: owned("office"), Domain: "office.internal", AllowQuery: []string{"192.0.2.0/24"}}))
	all := get[[]api.Condition](w, "/v1/conditions?all=true")
	for name, want := range map[string]string{"guests": api.ConditionOK, "public": api.ConditionFailing, "office": api.ConditionFailing} {
		if got := (promise{kind: api.KindDNSZone, name: name, code: api.EventDNSNotServed}).worstOf(all); got.State != want {
			t.Errorf("zone %s: got %+v, want %s", name, got, want)
		}
	}
}
