package hostaddress_test

import (
	"testing"

	"github.com/debvisor/debvisor/internal/lib/hostaddress"
)

func TestAForeignAddressIsMissingUnlessTheHostIsBehindNAT(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	want := func(advertised string, state hostaddress.State) {
		t.Helper()
		if got := hostaddress.Check(t.Context(), dir, advertised, ""); got.State != state {
			t.Errorf("%s: got %+v, want %s", advertised, got, state)
		}
	}
	record := func(assigned bool) {
		t.Helper()
		if err := hostaddress.Record(dir, assigned); err != nil {
			t.Fatal(err)
		}
	}
	want("203.0.113.77:7443", hostaddress.Translated)
	record(true)
	want("203.0.113.77:7443", hostaddress.Missing)
	want("[2001:db8::77]:7443", hostaddress.Missing)
	want("127.0.1.1:7443", hostaddress.Loopback)
	want("localhost:7443", hostaddress.Loopback)
	want("", hostaddress.Unresolved)
	record(false)
	record(false)
	want("203.0.113.77:7443", hostaddress.Translated)

	if got := hostaddress.Check(t.Context(), dir, "127.0.0.1:7443", "203.0.113.78"); got.Overlay != "203.0.113.78" {
		t.Errorf("a missing overlay address: got %+v", got)
	}
}
