package daemon

import (
	"errors"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/cluster/control"
)

// Services are all services of a node.
type Services []Service

// ConfigureLeader adds the services to the configuration of the leader's loops.
func (all Services) ConfigureLeader(c *control.Config) {
	for _, s := range all {
		c.Services = append(c.Services, s.Leader)
		if s.ConfigureLeader != nil {
			s.ConfigureLeader(c)
		}
	}
}

// ConfigureAgent adds the services to the configuration of the agent.
func (all Services) ConfigureAgent(c *agent.Config) {
	for _, s := range all {
		c.Services = append(c.Services, s.Agent)
		if s.ConfigureAgent != nil {
			s.ConfigureAgent(c)
		}
	}
}

// ConfigureAPI adds the services to the configuration of the HTTP API.
func (all Services) ConfigureAPI(c *httpd.Config) {
	for _, s := range all {
		if s.Backend != nil {
			c.Backends = append(c.Backends, s.Backend)
		}
		if s.ConfigureAPI != nil {
			s.ConfigureAPI(c)
		}
	}
}

// Close closes every service, also after one has failed to close.
func (all Services) Close() error {
	var failures []error
	for _, s := range all {
		if s.Close != nil {
			failures = append(failures, s.Close())
		}
	}
	return errors.Join(failures...)
}
