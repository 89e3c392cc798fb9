//go:build e2e

package health_test

import "testing"

func TestACalmWeekRaisesNoAlert(t *testing.T) {
	t.Parallel()
	stayCalm(t, 7*day)
}
