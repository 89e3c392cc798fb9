package httpd

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestTheReasonForAFailoverIsToldInWords(t *testing.T) {
	t.Parallel()
	was := api.Node{Lease: api.NodeLive}
	is := api.Node{Lease: api.NodeLive, Absence: &api.Absence{Unmanaged: true, Failover: api.FailoverNeedsAgent}}
	if said := nodeAbsence(&was, &is); len(said) != 1 || strings.Contains(said[0], api.FailoverNeedsAgent) {
		t.Errorf("got %q", said)
	}
}
