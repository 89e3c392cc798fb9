package agent

import (
	"context"

	"github.com/debvisor/debvisor/api"
)

// renewCertificate carries out a task of verb TaskRenew. After a crash it makes
// one certificate more, which harms nobody.
func (a *Agent) renewCertificate(ctx context.Context, _ *operation) error {
	if a.config.Certificate == nil {
		return api.Errorf(api.CodeUnavailable, "certificate renewal is not available on this node").On(api.KindNode, a.config.Name)
	}
	return a.config.Certificate(ctx)
}
