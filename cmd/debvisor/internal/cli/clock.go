package cli

import (
	"context"
	"sync/atomic"
	"time"
)

// clusterClock is the local clock, shifted to the cluster's time once a node has reported that this is not the time of day.
type clusterClock struct{ ahead atomic.Int64 }

func (c *clusterClock) set(cluster time.Time) { c.ahead.Store(int64(time.Until(cluster))) }

func (c *clusterClock) offset() time.Duration { return time.Duration(c.ahead.Load()) }

func (c *clusterClock) now() time.Time { return time.Now().Add(c.offset()) }

// wallNow is the time for what hosts stamp with their own clocks: traces, boots and TLS certificates.
func (a *app) wallNow() time.Time { return a.now().Add(-a.clock.offset()) }

// askTime is the cluster's time, for a command that needs it before its first request. That request reports any error.
func (a *app) askTime(ctx context.Context) time.Time {
	if c, err := a.clientWith(completionTimeout); err == nil {
		defer c.Close()
		_, _ = c.Version(ctx)
	}
	return a.now()
}
