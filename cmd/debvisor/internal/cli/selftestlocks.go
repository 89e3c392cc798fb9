package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// testLocks reports, for each node, how long a failover from it would wait for its locks in a network or cluster file system.
func (s *selftest) testLocks(ctx context.Context, pool *api.Pool, nodes []api.Node) {
	if pool.Driver != api.PoolDir || !pool.Shared || ctx.Err() != nil {
		return
	}
	name := "locks " + pool.Name
	tests, err := s.c.TestLocks(ctx, pool.Name)
	if err != nil {
		s.add(name, checkSkipped, "the wait of a failover is unknown: "+err.Error())
		return
	}
	for _, test := range tests {
		if slices.ContainsFunc(nodes, func(n api.Node) bool { return n.Name == test.Node }) {
			state, detail := judgeLockTest(pool, test)
			s.add(name+" on "+test.Node, state, detail)
		}
	}
}

func judgeLockTest(pool *api.Pool, test api.LockTest) (state, detail string) {
	wait := "a failover waits for an unknown time until the storage releases the node's locks"
	if test.Mount.LockTimeout > 0 {
		wait = fmt.Sprintf("a failover waits up to %s for the node's locks", api.TimeSpan(test.Mount.LockTimeout))
	}
	switch {
	case test.Mount.Unsafe != "":
		return checkFailed, test.Mount.Unsafe
	case pool.RevokeLocks && test.Problem != "":
		return checkFailed, wait + ", because they cannot be revoked: " + test.Problem
	case pool.RevokeLocks:
		return checkOK, "the NFS server revoked a throw-away client, so a failover does not wait for the node's locks"
	case test.Problem == "":
		return checkOK, wait + "; to avoid that, run: debvisor pool set " + pool.Name + " --revoke-locks"
	case test.Mount.LockTimeout > 0:
		return checkOK, wait + "; they cannot be revoked: " + test.Problem
	}
	return checkSkipped, wait + ": " + test.Problem
}
