package health_test

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/e2e/advised"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/internal/service/copies"
)

// tryAdvice plans the commands of all failing conditions and of the incidents, each once for its advice.
func (w *world) tryAdvice() {
	w.Helper()
	if w.leader == "" { // nothing can be planned
		return
	}
	commands := slices.Concat(
		advised.OfConditions(get[[]api.Condition](w, "/v1/conditions")),
		advised.OfIncidents(get[[]copies.Incident](w, "/v1/incidents")))
	cli := advised.Program(w.T, harness.Binary(w.T), w.api, httpd.FormatKey("root", rootSecret))
	for _, c := range commands {
		if id := c.String() + c.Source; !w.tried[id] {
			w.tried[id] = true
			if err := cli.Try(c); err != nil {
				w.Error(err)
			}
		}
	}
}
