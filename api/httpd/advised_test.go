package httpd_test

import (
	"encoding/json"
	"net/http"
	"os"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/e2e/advised"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/internal/service/copies"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// tryAdvice plans the commands in an answer, as root.
func (s *server) tryAdvice(req *http.Request, a answer) {
	s.tb.Helper()
	if s.api == nil || a.status >= http.StatusTooManyRequests { // the node cannot plan now
		return
	}
	for _, c := range adviceIn(req, a) {
		cli := advised.Program(s.tb, harness.Binary(s.tb), s.api, httpd.FormatKey("root", secret))
		if err := cli.Try(c); err != nil {
			s.tb.Errorf("%s %s: %v", req.Method, req.URL.Path, err)
		}
	}
}

func adviceIn(req *http.Request, a answer) []advised.Command {
	switch {
	case a.header.Get("Content-Type") == "application/problem+json":
		return advised.OfError(new(decodedOrZero[api.Error](a)))
	case req.URL.Query().Get("plan") == "true":
		return advised.Unplanned(advised.OfNotes(decodedOrZero[api.Plan](a).NoteDetails))
	case req.URL.Path == "/v1/conditions":
		return advised.OfConditions(decodedOrZero[[]api.Condition](a))
	case req.URL.Path == "/v1/incidents":
		return advised.OfIncidents(decodedOrZero[[]copies.Incident](a))
	}
	return nil
}

func decodedOrZero[T any](a answer) (v T) {
	_ = json.Unmarshal(a.body, &v) // another form has no advice
	return v
}
