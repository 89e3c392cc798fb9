package client_test

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestTheLastKnownStateIsTheLastResort(t *testing.T) {
	t.Parallel()
	cutOff := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(api.HeaderLastKnown) != "true" {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		w.Header().Set(api.HeaderLastKnown, "2027-03-01T12:00:00Z")
		_, _ = io.WriteString(w, `{"summary":"old"}`)
	})
	healthy := serve(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"summary":"current"}`) })
	var at time.Time
	note := func(state time.Time) { at = state }
	why, err := dial(t, time.Minute, cutOff, healthy).WithLastKnown(note).Why(t.Context(), api.KindVM, "", "web")
	if err != nil || why.Summary != "current" || !at.IsZero() {
		t.Errorf("beside a node with a leader: got %+v of %v, %v", why, at, err)
	}
	why, err = dial(t, time.Minute, cutOff).WithLastKnown(note).Why(t.Context(), api.KindVM, "", "web")
	if err != nil || why.Summary != "old" || at.IsZero() {
		t.Errorf("without a leader: got %+v of %v, %v", why, at, err)
	}
}
