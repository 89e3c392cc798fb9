package client_test

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func TestASlowPlanIsAwaitedOnlyWhileItsNodeIsAlive(t *testing.T) {
	t.Parallel()
	for status, want := range map[int]uint64{http.StatusOK: 1, http.StatusServiceUnavailable: 2} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			t.Parallel()
			ready := make(chan struct{})
			slow := serve(t, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/health/live" {
					w.WriteHeader(status)
					if status == http.StatusOK {
						close(ready)
					}
					return
				}
				select {
				case <-ready:
					_, _ = io.WriteString(w, `{"index":1}`)
				case <-r.Context().Done():
				}
			})
			other := serve(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"index":2}`) })
			var plan api.Plan
			_, err := dial(t, time.Minute, slow, other).Call(t.Context(), http.MethodDelete, "/v1/vms/web", nil, nil, nil, client.AsPlan(&plan))
			if err != nil || plan.Index != want {
				t.Errorf("node %d answered: %v", plan.Index, err)
			}
		})
	}
}
