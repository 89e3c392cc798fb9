package httpd_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestJoinTokenTTL(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	for asked, want := range map[time.Duration]time.Duration{
		0: api.JoinTokenLife, 4 * time.Hour: 4 * time.Hour, api.JoinTokenLifeMax: api.JoinTokenLifeMax,
	} {
		var shown api.ShownSecret
		s.want(201, "POST", "/v1/join_tokens", fmt.Sprintf(`{"ttl_ns":%d}`, asked)).into(t, &shown)
		token := fsm.JoinTokens.Get(s.f.Read(), shown.Name)
		if got := token.Expires.Sub(token.CreatedAt); (got - want).Abs() > 5*time.Minute {
			t.Errorf("with a TTL of %v, the token is valid for %v", asked, got)
		}
	}
	for _, asked := range []time.Duration{-time.Hour, time.Second, api.JoinTokenLifeMax + 1} {
		s.want(400, "POST", "/v1/join_tokens", fmt.Sprintf(`{"ttl_ns":%d}`, asked))
	}
}
