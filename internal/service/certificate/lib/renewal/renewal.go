// Package renewal says when a managed certificate is due.
package renewal

import (
	"time"

	"github.com/debvisor/debvisor/api"
)

// Wait is the time until the next attempt; it is not positive when that is due. now is the cluster's time, and wall this node's clock.
//
// While the cluster's time is ahead by more than a certificate's validity, each new certificate looks expired, and the stored time
// would renew it several times a minute. It is then due after two thirds of its real validity.
func Wait(s *api.CertificateState, now, wall time.Time) time.Duration {
	wait := s.RenewAt.Sub(now)
	if s.Failures > 0 || !s.RenewAt.After(s.NotAfter) || !s.NotAfter.After(wall) {
		return wait
	}
	used := -wait
	left := s.NotAfter.Sub(wall)
	return max(wait, left-(used+left)/3)
}
