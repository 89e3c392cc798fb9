//go:build e2e

package cluster_test

import "testing"

func TestMetricsShowTheResultOfATestFailover(t *testing.T) {
	t.Parallel()
	_, west := replicatedVMs(t, 1, "a")
	metrics, err := west.conn.MetricsText(t.Context())
	west.check(err)
	const plan = `{name="shop",tenant="default"} `
	hasText(t, string(metrics), `debvisor_replication_role{name="shop",role="standby",tenant="default"} 1`,
		"debvisor_replication_test_failed"+plan+"0", "debvisor_replication_armed"+plan+"0",
		"debvisor_replication_lag_seconds"+plan, "debvisor_replication_rto_seconds"+plan)
}
