package client_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

// hopeless is how long the client asks nodes again of which none listens or
// knows a leader, as its documentation says.
const hopeless = 10 * time.Second

// TestFiguresOfANodeThatHangsAreNotAskedForAgainAndAgain: each node has been asked, and
// one more try would wait as long for nothing.
func TestFiguresOfANodeThatHangsAreNotAskedForAgainAndAgain(t *testing.T) {
	t.Parallel()
	var asked atomic.Int64
	h := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusServiceUnavailable)
		if asked.Add(1) <= 2 { // that passes, and was not about the node
			_, _ = fmt.Fprintf(w, `{"status":503,"code":%q,"message":"try again"}`, api.CodeUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode(api.StatsLate("node2"))
	}
	c := dial(t, 10*time.Minute, serve(t, h), serve(t, h))
	if _, err := c.VMStats(t.Context(), "", "web", 0, 0); api.CodeOf(err) != api.CodeUnavailable || api.AsError(err).Key != "node2" || asked.Load() != 4 {
		t.Errorf("two nodes were asked %d times, with %v", asked.Load(), err)
	}
}
