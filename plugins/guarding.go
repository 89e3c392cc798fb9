package plugins

import "context"

// Guarding is what a hypervisor offers besides, whose guests a supervisor can end
// without the hypervisor and without the agent. It starts a DomainSpec that is
// Guarded paused, lists it as Guarded, and never lets it go on: the supervisor
// does.
type Guarding interface {
	// Reach tells where the supervisor finds a guest, which need not be there yet.
	// It is another place for each gen.
	Reach(id string, gen uint64) Reach
	// Unguarded is why guests cannot be guarded on this machine; empty: they can.
	Unguarded() string
	// Enclose creates the cell of a guest that already executes and is not Guarded, so that a supervisor can kill it. The guest
	// stays as it is: only the hypervisor pauses and resumes it.
	Enclose(ctx context.Context, id string, gen uint64) error
	// Unguard takes back a guest that its supervisor has disowned. From then on it is not Guarded, and works as if it never was.
	// It stays running or paused. For a guest that is not Guarded, it does nothing.
	Unguard(ctx context.Context, id string, gen uint64) error
}

// Reach is where a guarded guest is found, by processes that know nothing of its
// hypervisor.
type Reach struct {
	Monitor string `json:"monitor"` // socket of a monitor that nobody else uses, which speaks QMP
	Cell    string `json:"cell"`    // what holds all processes of the guest, to be killed with it
}
