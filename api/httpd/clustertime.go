package httpd

import "time"

const (
	// headerTime carries the cluster's time while that differs from the node's clock. Clients compute ages from it.
	headerTime    = "X-Debvisor-Time"
	timeTolerance = 5 * time.Second
)

func (x *exchange) reportTime() {
	if now := x.s.cfg.Cluster.Time(); time.Until(now).Abs() > timeTolerance {
		x.w.Header().Set(headerTime, now.UTC().Format(time.RFC3339Nano))
	}
}
