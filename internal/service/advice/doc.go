// Package advice completes the advice of failing conditions. Each judge says what repairs its own problem. This service runs
// after them: it refers a consequence to its cause.
// The tests in e2e/health follow all advice, by command and by request.
package advice

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service { return service.Service{Advise: complete} }

func complete(_ *fsm.View, c *service.Condition) {
	if c.Advice == (api.Advice{}) && c.CausedBy != "" {
		c.Manually("First follow the advice for %s, which is the cause.", c.CausedBy)
	}
}
