//go:build e2e

package httpd_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// TestOneAnswerHasWhatTheCallerMayList: figures of nodes, VMs and pools in one question.
func TestOneAnswerHasWhatTheCallerMayList(t *testing.T) {
	t.Parallel()
	s := withPools(t)
	s.want(201, "PUT", "/v1/roles/local-only", `{"rules":[{"verbs":["list"],"kinds":["vm","pool"]},{"verbs":["read"],"kinds":["pool"],"names":["loc*"]}]}`)
	for who, want := range map[string]struct {
		key       string
		nodes     int
		vms       int
		pools     int
		poolsOnly int // status of the pools by themselves
	}{
		"root":            {`{"name":"a","role":"viewer"}`, 2, 1, 2, 200},
		"a tenant":        {`{"name":"b","role":"viewer","tenants":["default"]}`, 0, 1, 0, 403},
		"who sees a pool": {`{"name":"c","role":"local-only"}`, 0, 0, 1, 200},
	} {
		var made api.ShownSecret
		s.want(201, "POST", "/v1/api_keys", want.key).into(t, &made)
		answer := s.want(200, "GET", "/v1/stats", "", "Authorization", "Bearer "+made.Key)
		var got api.ClusterStats
		answer.into(t, &got)
		if len(got.Nodes) != want.nodes || len(got.VMs) != want.vms || len(got.Pools) != want.pools || len(got.Missing) != 1 || got.Missing[0].Node != "node3" {
			t.Errorf("%s: got %s", who, answer.body)
		}
		if want.pools == 0 && strings.Contains(string(answer.body), "nfs") {
			t.Errorf("%s hears of pools: %s", who, answer.body)
		}
		s.want(want.poolsOnly, "GET", "/v1/stats/pools", "", "Authorization", "Bearer "+made.Key)
	}
}
