//go:build e2e

package grpcd_test

import (
	"net/http"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http2"

	"github.com/debvisor/debvisor/api/grpcd"
)

// TestRapidResetsAreBounded: streams that are opened and reset at once start no
// more handlers than may run, and the connection is closed.
func TestRapidResetsAreBounded(t *testing.T) {
	var running, most atomic.Int64
	release := make(chan struct{})
	c := newFake(t)
	c.requests = func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if n := running.Add(1); n > most.Load() {
				most.Store(n)
			}
			defer running.Add(-1)
			select {
			case <-release:
			case <-r.Context().Done():
			}
			h.ServeHTTP(w, r)
		})
	}
	s := c.serve()
	before := memory()
	a := s.attack(t, true)
	var err error
	for stream := uint32(1); err == nil && stream < 2*50_000; stream += 2 {
		if err = a.frame.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: a.headers(), EndHeaders: true}); err == nil {
			_ = a.frame.WriteData(stream, false, make([]byte, 5))
			err = a.frame.WriteRSTStream(stream, http2.ErrCodeCancel)
		}
	}
	close(release)
	if n := most.Load(); n > grpcd.CallsMax {
		t.Errorf("%d handlers ran at once", n)
	}
	s.stillServes(t, before)
}
