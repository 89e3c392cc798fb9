//go:build lab

package libvirt_test

import (
	"testing"

	"github.com/debvisor/debvisor/plugins"
)

// What others have made of a domain that was left here with libvirt's own tools does not
// keep it from giving its name up, and from being started again.
func TestALeftDomainGivesItsNameUp(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t)
	defer func() { _ = h.Close() }()
	left, twin := m.still(t, "web", "root"), m.still(t, "web")
	if err := h.Start(t.Context(), left); err != nil {
		t.Fatal(err)
	}
	c := m.client(t)
	handle := m.domain(t, c, left.ID)
	if err := c.DomainManagedSave(handle, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := c.DomainSnapshotCreateXML(handle, "<domainsnapshot><name>theirs</name></domainsnapshot>", 0); err != nil {
		t.Fatal(err)
	}
	for _, spec := range []plugins.DomainSpec{twin, left} {
		if err := h.Start(t.Context(), spec); err != nil {
			t.Fatal(err)
		}
		if got := m.domain(t, c, spec.ID).Name; got != spec.Name {
			t.Errorf("the domain that runs is called %q, want %q", got, spec.Name)
		}
		if _, err := h.Stop(t.Context(), spec.ID, 0); err != nil {
			t.Fatal(err)
		}
	}
}
