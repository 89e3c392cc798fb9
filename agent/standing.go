package agent

import (
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/ha/lease"
	"github.com/debvisor/debvisor/ha/supervisor"
	"github.com/debvisor/debvisor/ha/timing"
)

// standing is what this node can say of its failover now.
type standing struct {
	timing.Standing
	why string            // the class is no better one
	row api.FailoverTimes // as it registers them
}

// standing judges the machine by what its supervisor has found. A watchdog that is slower than configured lengthens the expiry.
func (a *Agent) standing(status supervisor.Status) standing {
	times, profile := a.config.Times.Fit(status.Watchdog.Timeout), a.config.Profile
	if times.Expiry != a.config.Times.Expiry {
		profile = ""
	}
	host := timing.Host{Supervised: a.config.Supervisor != nil, Watchdog: status.Watchdog.Timeout, Device: status.Watchdog.Name, Problem: status.Watchdog.Problem}
	if a.config.Guarding != nil {
		host.Unguarded = a.config.Guarding.Unguarded()
	}
	out := standing{}
	out.Class, out.why = times.Class(host)
	if a.config.NoLease != "" {
		out.why = a.config.NoLease
	}
	out.Times = times
	out.row = api.FailoverTimes{Profile: profile, Renew: times.Renew, Lease: times.Lease, Watchdog: times.Watchdog, Expiry: times.Expiry,
		Warning: times.Warning()}
	return out
}

// watchdogLatest is when the host has to be reset at the latest, as this epoch has
// registered; 0: nothing rests on it.
func (a *Agent) watchdogLatest() time.Duration {
	for n := range fsm.Nodes.By(a.view(), "id_of", a.config.ID) {
		return fsm.StandingOf(n).WatchdogLatest()
	}
	return 0
}

// seenStanding is all that the answer of renewTimes follows from.
type seenStanding struct {
	epoch    uint64
	idle     bool
	watchdog supervisor.Watchdog
}

// renewTimes has the node register again when it has registered with other times than it
// would now, or with a watchdog that its supervisor has no more. Guests under the lease
// are not ended for it: until none is left the times count that were registered.
func (k *keeper) renewTimes() error {
	a := k.a
	if a.config.Supervisor == nil || a.isLeaving() {
		return nil
	}
	status, ok := a.config.Supervisor.Status()
	view, epoch := a.view(), a.epoch()
	now := seenStanding{epoch, len(status.Guests)+a.underway.count() == 0, status.Watchdog}
	if !ok || epoch == 0 || status.Ending || now == k.seen {
		return nil
	}
	for n := range fsm.Nodes.By(view, "id_of", a.config.ID) {
		if n.Epoch != epoch {
			return nil
		}
		k.seen = now
		registered, s := fsm.StandingOf(n), a.standing(status)
		if !timing.Outdated(registered, s.Standing) {
			return nil
		}
		if !now.idle {
			a.log.Warn("failover timings have changed; they take effect once no VM with lease-based HA runs on this node", "registered_expiry",
				registered.Expiry, "expiry", s.Expiry)
			return nil
		}
		a.log.Info("registering again with new failover timings", "epoch", epoch, "expiry", s.Expiry, "class", s.Class)
		return k.step(lease.Outdated{})
	}
	return nil
}
